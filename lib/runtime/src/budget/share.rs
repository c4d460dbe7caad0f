//! The rules that keep one tenant from filling what all tenants share.

/// The part of a budget that one tenant may hold. The only permit of a tenant may exceed it, so
/// that a large request runs alone instead of never.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Share {
    All,
    /// The tenant may hold no more than is left free for others: see [`fits_share`].
    Fair,
    /// The tenant may hold up to this amount. With 0, it gets nothing at all.
    AtMost(usize),
}

/// Whether a tenant may hold `held` of a resource of which `free` remains beside that. So one
/// tenant gets at most a half, two get a third each, and some is always left for the next one.
/// Network switches divide their buffers by this rule.
pub fn fits_share(held: u64, free: u64) -> bool {
    held <= free
}

impl Share {
    /// Whether this share lets a tenant take `more` of a budget that has `free` left. The tenant
    /// holds `held` in total, of which `own` is in the permit that would grow.
    pub(super) fn allows(self, held: usize, own: usize, more: usize, free: usize) -> bool {
        let is_only_permit = held == own;
        let total = held.saturating_add(more);
        match self {
            Share::All => true,
            Share::Fair => {
                is_only_permit || fits_share(total as u64, free.saturating_sub(more) as u64)
            }
            Share::AtMost(0) => false,
            Share::AtMost(limit) => is_only_permit || total <= limit,
        }
    }
}
