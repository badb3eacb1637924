//! A string that is built at compile time, for the message of a const panic.

/// A string of at most [`CAPACITY`](Self::CAPACITY) bytes that `const` code can build.
pub(crate) struct ConstString {
    bytes: [u8; Self::CAPACITY],
    length: usize,
}

impl ConstString {
    /// Enough for two topics and two source locations. Longer text is truncated.
    const CAPACITY: usize = 2048;

    pub(crate) const fn new() -> Self {
        Self {
            bytes: [0; Self::CAPACITY],
            length: 0,
        }
    }

    pub(crate) const fn and(mut self, text: &str) -> Self {
        let bytes = text.as_bytes();
        let mut at = 0;
        while at < bytes.len() && self.length < Self::CAPACITY {
            self.bytes[self.length] = bytes[at];
            self.length += 1;
            at += 1;
        }
        self
    }

    /// Appends the character that starts at this byte of `text`.
    pub(crate) const fn and_character(self, text: &str, at: usize) -> Self {
        let mut end = at + 1;
        while !text.is_char_boundary(end) {
            end += 1;
        }
        let (text, _) = text.split_at(end);
        let (_, character) = text.split_at(at);
        self.and(character)
    }

    pub(crate) const fn and_number(self, number: usize) -> Self {
        const DIGITS: &str = "0123456789";
        let rest = if number < 10 {
            self
        } else {
            self.and_number(number / 10)
        };
        rest.and_character(DIGITS, number % 10)
    }

    pub(crate) const fn as_str(&self) -> &str {
        let (text, _) = self.bytes.split_at(self.length);
        match std::str::from_utf8(text) {
            Ok(text) => text,
            // This happens only if the text was truncated in the middle of a character.
            Err(_) => "a compile-time check of outbox failed; its message is too long to show",
        }
    }

    /// Fails the compilation with this text.
    #[track_caller]
    pub(crate) const fn panic(&self) -> ! {
        panic!("{}", self.as_str())
    }
}
