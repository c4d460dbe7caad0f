//! A shuffled deck, which is reshuffled when all cards are drawn. So all cards come equally often,
//! and in no pattern that a branch predictor could learn.

use crate::Rng;

pub(super) struct Deck {
    cards: Vec<u32>,
    drawn: usize,
}

impl Deck {
    pub(super) fn new(size: usize) -> Self {
        let cards: Vec<u32> = (0..).take(size).collect();
        Deck { drawn: cards.len(), cards }
    }

    pub(super) fn draw(&mut self, rng: &mut Rng) -> usize {
        if self.drawn == self.cards.len() {
            rng.shuffle(&mut self.cards);
            self.drawn = 0;
        }
        self.drawn += 1;
        self.cards[self.drawn - 1] as usize
    }
}
