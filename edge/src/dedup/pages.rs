//! A queue that is stored in pages: it grows and shrinks by a page at a time, never moves an item,
//! and knows its exact size.
//!
//! Items are numbered from zero in the order in which they were added, and keep their numbers.

use std::collections::VecDeque;
use std::ops::Range;

const PAGE_BYTES: usize = 16 << 10;

#[derive(Debug)]
pub(super) struct PagedQueue<T> {
    pages: VecDeque<Vec<T>>,
    /// The number of the first item in the first page. That item may have been removed already.
    base: u64,
    kept: Range<u64>,
}

impl<T: Copy> PagedQueue<T> {
    const PAGE_ITEMS: usize = PAGE_BYTES / size_of::<T>();

    pub(super) fn new() -> Self {
        PagedQueue { pages: VecDeque::new(), base: 0, kept: 0..0 }
    }

    /// An empty queue, as if `base` items had been added and removed.
    #[cfg(test)]
    pub(super) fn starting_at(base: u64) -> Self {
        PagedQueue { base, kept: base..base, ..PagedQueue::new() }
    }

    /// The numbers of the items in the queue.
    pub(super) fn kept(&self) -> Range<u64> {
        self.kept.clone()
    }

    pub(super) fn len(&self) -> u64 {
        self.kept.end - self.kept.start
    }

    pub(super) fn get(&self, number: u64) -> T {
        let (page, at) = self.position(number);
        self.pages[page][at]
    }

    pub(super) fn get_mut(&mut self, number: u64) -> &mut T {
        let (page, at) = self.position(number);
        &mut self.pages[page][at]
    }

    /// Adds an item and returns its number.
    pub(super) fn push(&mut self, item: T) -> u64 {
        if self.needs_new_page() {
            self.pages.reserve_exact(self.page_list_growth());
            self.pages.push_back(Vec::with_capacity(Self::PAGE_ITEMS));
        }
        self.pages.back_mut().expect("a page was added if the last one was full").push(item);
        self.kept.end += 1;
        self.kept.end - 1
    }

    pub(super) fn pop(&mut self) -> Option<T> {
        let number = self.kept.clone().next()?;
        let item = self.get(number);
        self.kept.start += 1;
        if self.kept.start == self.base + Self::PAGE_ITEMS as u64 {
            self.pages.pop_front();
            self.base = self.kept.start;
        }
        Some(item)
    }

    /// The heap memory of the queue, in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.pages.len() * Self::page_bytes() + self.pages.capacity() * size_of::<Vec<T>>()
    }

    /// Returns the number of bytes that the next `push` will allocate.
    pub(super) fn bytes_to_push(&self) -> usize {
        if self.needs_new_page() {
            Self::page_bytes() + self.page_list_growth() * size_of::<Vec<T>>()
        } else {
            0
        }
    }

    fn page_bytes() -> usize {
        Self::PAGE_ITEMS * size_of::<T>()
    }

    /// The number of elements by which the list of pages must grow for the next page: none if it
    /// has spare capacity, otherwise enough to double it.
    fn page_list_growth(&self) -> usize {
        let capacity = self.pages.capacity();
        if self.pages.len() < capacity { 0 } else { capacity.max(4) }
    }

    fn needs_new_page(&self) -> bool {
        self.pages.back().is_none_or(|page| page.len() == Self::PAGE_ITEMS)
    }

    /// The page of the item with this number, and the item's offset in that page.
    fn position(&self, number: u64) -> (usize, usize) {
        debug_assert!(self.kept.contains(&number), "{number} is not in {:?}", self.kept);
        let at = (number - self.base) as usize;
        (at / Self::PAGE_ITEMS, at % Self::PAGE_ITEMS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// Large items, so that a page only holds a few.
    type Big = [u64; 512];

    fn big(n: u64) -> Big {
        [n; 512]
    }

    proptest! {
        #[test]
        fn it_is_a_queue_whose_items_keep_their_numbers(
            steps in prop::collection::vec(prop::bool::weighted(0.6), 0..200),
        ) {
            let mut pages = PagedQueue::<Big>::new();
            let mut model = VecDeque::new();
            let mut pushed = 0;
            for push in steps {
                if push {
                    let before = pages.bytes();
                    let due = pages.bytes_to_push();
                    prop_assert_eq!(pages.push(big(pushed)), pushed);
                    prop_assert_eq!(pages.bytes(), before + due);
                    model.push_back(pushed);
                    pushed += 1;
                } else {
                    prop_assert_eq!(pages.pop(), model.pop_front().map(big));
                }
                prop_assert_eq!(pages.kept(), pushed - model.len() as u64..pushed);
                for (number, item) in pages.kept().zip(&model) {
                    prop_assert_eq!(number, *item);
                    prop_assert_eq!(pages.get(number), big(*item));
                }
                prop_assert!(pages.pages.len() <= model.len() / 4 + 2, "emptied pages are given back");
            }
        }
    }

    #[test]
    fn an_item_can_be_changed_in_its_place() {
        let mut pages = PagedQueue::<u32>::new();
        for n in 0..10_000 {
            pages.push(n);
        }
        for _ in 0..5_000 {
            pages.pop();
        }
        *pages.get_mut(7_000) = 1;
        assert_eq!((pages.get(6_999), pages.get(7_000), pages.get(7_001)), (6_999, 1, 7_001));
    }
}
