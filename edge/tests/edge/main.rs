//! Tests of whole edges with a store. They are one binary, so that they are linked once.

mod any_split;
mod damage;
mod kit;
mod running;
