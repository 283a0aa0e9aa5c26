//! Replaces the C library's clocks and random bytes on the thread that runs a seed. That also covers the timers and
//! hash tables of every library.
//!
//! `mad-turmoil` replaces the same functions, but it can neither skew nor stop the clock of one host.

#![allow(unsafe_code, reason = "the functions must have the C library's names and signatures")]

use std::cell::Cell;
use std::time::Duration;

use nix::libc::{self, c_int, c_uint, clockid_t, timespec};

use super::time::{NodeClock, duration, now};
use super::{hosts, random};

/// The wall clock at the start of a run, in milliseconds since 1970.
const WALL_START: u64 = 1_800_000_000_000;
/// The monotonic clocks at the start of a run.
const UPTIME: Duration = Duration::from_secs(100_000);

thread_local! {
    static IS_SIMULATED: Cell<bool> = const { Cell::new(false) };
}

/// Runs `work` with simulated clocks and random bytes. The thread must be new, because libraries cache random keys.
pub(crate) fn simulated<T>(seed: u64, work: impl FnOnce() -> T) -> T {
    random::seed(seed);
    IS_SIMULATED.set(true);
    let result = work();
    IS_SIMULATED.set(false);
    result
}

fn read(clock: clockid_t) -> Duration {
    let of_node = || hosts::current_node().map(|node| NodeClock::with(node, |clock| *clock));
    match clock {
        libc::CLOCK_REALTIME => {
            let offset = of_node().map_or(0, |clock| clock.skew.wall_ms);
            duration((WALL_START + now()).saturating_add_signed(offset))
        }
        libc::CLOCK_BOOTTIME => UPTIME + of_node().map_or_else(|| duration(now()), |clock| clock.reading()),
        // `Instant` must agree with tokio's timers, which turmoil neither skews nor stops.
        _ => UPTIME + duration(now()),
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn clock_gettime(clock: clockid_t, time: *mut timespec) -> c_int {
    if !IS_SIMULATED.get() {
        // SAFETY: the system call has the same contract as this function.
        return unsafe { libc::syscall(libc::SYS_clock_gettime, clock, time) } as c_int;
    }
    let reading = read(clock);
    // SAFETY: the caller passes a pointer to a writable `timespec`.
    unsafe { time.write(timespec { tv_sec: reading.as_secs() as _, tv_nsec: reading.subsec_nanos().into() }) };
    0
}

#[unsafe(no_mangle)]
unsafe extern "C" fn getrandom(bytes: *mut u8, length: usize, flags: c_uint) -> isize {
    if !IS_SIMULATED.get() {
        // SAFETY: the system call has the same contract as this function.
        return unsafe { libc::syscall(libc::SYS_getrandom, bytes, length, flags) } as isize;
    }
    for offset in 0..length {
        // SAFETY: the caller passes a pointer to `length` writable bytes.
        unsafe { bytes.add(offset).write(random::bits() as u8) };
    }
    length as isize
}
