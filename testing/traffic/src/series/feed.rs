//! Generates the deltas of all groups, and holds one window at a time.

use tributary_oracle::Delta;

use super::history::History;
use super::shape::Shape;

pub struct Feed {
    histories: Vec<History>,
}

pub struct Window {
    pub end_ms: i64,
    /// The delta of each group, in the order of the groups.
    pub deltas: Vec<Delta>,
}

impl Feed {
    pub fn new(shape: &Shape) -> Self {
        Feed { histories: (0..shape.groups).map(|group| History::new(shape, group)).collect() }
    }
}

impl Iterator for Feed {
    type Item = Window;

    fn next(&mut self) -> Option<Window> {
        let mut end_ms = None;
        let mut deltas = Vec::with_capacity(self.histories.len());
        for history in &mut self.histories {
            let (end, delta) = history.next()?;
            end_ms = Some(end);
            deltas.push(delta);
        }
        Some(Window { end_ms: end_ms?, deltas })
    }
}
