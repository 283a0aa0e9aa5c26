//! What clients do during a run: the workers, the real programs that they start, and the load beside them.

pub mod gate;
pub mod gossipctl;
pub mod job;
pub mod lock;
pub mod pool;
pub mod rate_limiter;
pub mod scan;
pub mod side_load;
pub mod workers;
