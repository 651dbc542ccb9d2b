#![allow(dead_code)]

use std::ops::Add;

fn twice<T: Add<Output = T> + Copy>(value: T) -> T {
    value + value
}

#[derive(Clone, Debug)]
pub struct Log<T>(Vec<T>);

impl<T> Default for Log<T> {
    fn default() -> Self { Log(Vec::new()) } // gap: function Log::default
}

impl<T> Log<T> {
    pub fn large( // gap: function Log::large
        &mut self,
        entry: T,
    ) -> usize
    where
        T: Clone,
    {
        let shifted = |index: usize| {
            index + 1
        };
        self.0.push(entry);
        shifted(self.0.len())
    }
}

pub fn step(mut term: i64) -> i64 {
    if term < 0 {
        panic!("negative"); // gap: assertion sample::step
    }
    if term > 5 {
        term -= 1; // gap: branch sample::step
        term *= twice(1u8) as i64;
    }
    twice(term)
}
