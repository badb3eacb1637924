//! Operators and their permissions.

/// A user of the web page, with their permissions. An operator has read-only access, without payloads, until you grant
/// permissions with the `may_*` methods.
///
/// ```
/// use outbox_web::Operator;
///
/// let on_call = Operator::new("ann").may_redrive().may_pause();
/// let support = Operator::new("bob");
/// # let _ = (on_call, support);
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Operator {
    name: String,
    rights: Rights,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Rights {
    pub(crate) see_payloads: bool,
    pub(crate) redrive: bool,
    pub(crate) change_payloads: bool,
    pub(crate) discard: bool,
    pub(crate) pause: bool,
    pub(crate) run_now: bool,
    pub(crate) cancel: bool,
    pub(crate) dead_letter: bool,
}

impl Operator {
    /// Creates an operator without permissions. The name, such as a login or an email address, is recorded with each change.
    ///
    /// ```
    /// let reader = outbox_web::Operator::new("ann@shop.example");
    /// assert_eq!(reader.name(), "ann@shop.example");
    /// ```
    #[must_use]
    pub fn new(name: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            rights: Rights::default(),
        }
    }

    /// Returns the operator's name.
    ///
    /// ```
    /// assert_eq!(outbox_web::Operator::new("ann").name(), "ann");
    /// ```
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Allows viewing payloads, headers and the [details](outbox::HandlerError::detail) of errors. Without this permission, the page
    /// never shows them.
    ///
    /// ```
    /// let support = outbox_web::Operator::new("ann").may_see_payloads();
    /// # let _ = support;
    /// ```
    #[must_use]
    pub fn may_see_payloads(mut self) -> Self {
        self.rights.see_payloads = true;
        self
    }

    /// Allows redriving dead letters, individually or in bulk.
    ///
    /// ```
    /// let on_call = outbox_web::Operator::new("ann").may_redrive();
    /// # let _ = on_call;
    /// ```
    #[must_use]
    pub fn may_redrive(mut self) -> Self {
        self.rights.redrive = true;
        self
    }

    /// Allows replacing a dead letter's payload when redriving it, which also requires [`may_redrive`](Self::may_redrive).
    /// Includes the permission to view payloads.
    ///
    /// ```
    /// let developer = outbox_web::Operator::new("ann").may_redrive().may_change_payloads();
    /// # let _ = developer;
    /// ```
    #[must_use]
    pub fn may_change_payloads(mut self) -> Self {
        self.rights.change_payloads = true;
        self.rights.see_payloads = true;
        self
    }

    /// Allows discarding dead letters, and skipping a dead letter that blocks a key of an ordered topic.
    ///
    /// ```
    /// let owner = outbox_web::Operator::new("ann").may_redrive().may_discard();
    /// # let _ = owner;
    /// ```
    #[must_use]
    pub fn may_discard(mut self) -> Self {
        self.rights.discard = true;
        self
    }

    /// Allows pausing and resuming topics.
    ///
    /// ```
    /// let on_call = outbox_web::Operator::new("ann").may_pause();
    /// # let _ = on_call;
    /// ```
    #[must_use]
    pub fn may_pause(mut self) -> Self {
        self.rights.pause = true;
        self
    }

    /// Allows making waiting messages due now, which ends their delay or backoff, and retrying all of a topic's failing messages.
    ///
    /// ```
    /// let on_call = outbox_web::Operator::new("ann").may_run_now();
    /// # let _ = on_call;
    /// ```
    #[must_use]
    pub fn may_run_now(mut self) -> Self {
        self.rights.run_now = true;
        self
    }

    /// Allows cancelling waiting messages, which deletes them without delivering them.
    ///
    /// ```
    /// let owner = outbox_web::Operator::new("ann").may_cancel();
    /// # let _ = owner;
    /// ```
    #[must_use]
    pub fn may_cancel(mut self) -> Self {
        self.rights.cancel = true;
        self
    }

    /// Allows turning waiting messages into dead letters.
    ///
    /// ```
    /// let on_call = outbox_web::Operator::new("ann").may_dead_letter();
    /// # let _ = on_call;
    /// ```
    #[must_use]
    pub fn may_dead_letter(mut self) -> Self {
        self.rights.dead_letter = true;
        self
    }

    /// Grants all permissions, including any that later versions add.
    ///
    /// ```
    /// let admin = outbox_web::Operator::new("ann").may_do_everything();
    /// # let _ = admin;
    /// ```
    #[must_use]
    pub fn may_do_everything(self) -> Self {
        self.may_see_payloads()
            .may_redrive()
            .may_change_payloads()
            .may_discard()
            .may_pause()
            .may_run_now()
            .may_cancel()
            .may_dead_letter()
    }

    pub(crate) fn rights(&self) -> Rights {
        self.rights
    }
}
