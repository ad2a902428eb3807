//! Scripted runs: states that walks seldom reach, and the effect of each mistake there.

mod crash;
mod dead;
mod formation;
mod mistakes;
mod stage;
