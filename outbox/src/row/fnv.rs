//! FNV-1a, a hash that is the same in every build and on every platform.

pub(crate) const fn hash_32(text: &str) -> u32 {
    let bytes = text.as_bytes();
    let mut at = 0;
    let mut hash = 0x811c_9dc5_u32;
    while at < bytes.len() {
        hash = (hash ^ bytes[at] as u32).wrapping_mul(0x0100_0193);
        at += 1;
    }
    hash
}

pub(crate) const fn hash_64(text: &str) -> u64 {
    hash_bytes(text.as_bytes())
}

pub(crate) const fn hash_bytes(bytes: &[u8]) -> u64 {
    let mut at = 0;
    let mut hash = 0xcbf2_9ce4_8422_2325_u64;
    while at < bytes.len() {
        hash = (hash ^ bytes[at] as u64).wrapping_mul(0x0100_0000_01b3);
        at += 1;
    }
    hash
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hashes_match_the_published_test_vectors() {
        assert_eq!((hash_32(""), hash_32("foobar")), (0x811c_9dc5, 0xbf9c_f968));
        let expected = (0xcbf2_9ce4_8422_2325, 0x8594_4171_f739_67e8);
        assert_eq!((hash_64(""), hash_64("foobar")), expected);
    }
}
