//! `memcpy` and `memmove` for x86-64.
//!
//! musl's use string instructions for every length, and those take tens of cycles to start. Most of
//! this program's copies are shorter than a datagram. The linker takes these functions instead, because
//! it finds them first. They are in assembly because the compiler turns copying loops into calls of them.
//!
//! With musl's, puts over gRPC with 64 in flight are a tenth slower: 21,300 against 23,500 a second, as
//! medians of 14 alternating runs of `tests/measure http --grpc --program`.
#![expect(unsafe_code, reason = "they replace functions of the C library")]

use std::arch::naked_asm;
use std::ffi::c_void;

/// Like [`memmove`].
#[unsafe(naked)]
#[cfg_attr(target_env = "musl", unsafe(no_mangle))]
unsafe extern "C" fn memcpy(to: *mut c_void, from: *const c_void, length: usize) -> *mut c_void {
    naked_asm!("jmp {}", sym memmove)
}

/// Copies bytes between ranges that may overlap, and returns `to`.
///
/// Up to 64 bytes are all loaded before any is stored, as a front and a back that may overlap.
///
/// # Safety
/// `from` must be readable, and `to` writable, for `length` bytes.
#[unsafe(naked)]
#[cfg_attr(target_env = "musl", unsafe(no_mangle))]
unsafe extern "C" fn memmove(to: *mut c_void, from: *const c_void, length: usize) -> *mut c_void {
    naked_asm!(
        "
        mov rax, rdi
        cmp rdx, 16
        jb 3f
        movups xmm0, [rsi]
        movups xmm7, [rsi + rdx - 16]
        cmp rdx, 32
        jbe 2f
        movups xmm1, [rsi + 16]
        movups xmm6, [rsi + rdx - 32]
        cmp rdx, 64
        ja 7f
        movups [rdi + 16], xmm1
        movups [rdi + rdx - 32], xmm6
    2:  movups [rdi], xmm0
        movups [rdi + rdx - 16], xmm7
        ret

        // Below 16 bytes.
    3:  cmp edx, 8
        jb 4f
        mov rcx, [rsi]
        mov rsi, [rsi + rdx - 8]
        mov [rdi], rcx
        mov [rdi + rdx - 8], rsi
        ret
    4:  cmp edx, 4
        jb 5f
        mov ecx, [rsi]
        mov esi, [rsi + rdx - 4]
        mov [rdi], ecx
        mov [rdi + rdx - 4], esi
        ret
    5:  test edx, edx
        jz 6f
        mov ecx, edx
        shr ecx, 1
        movzx r8d, byte ptr [rsi]
        movzx r9d, byte ptr [rsi + rcx]
        movzx esi, byte ptr [rsi + rdx - 1]
        mov [rdi], r8b
        mov [rdi + rcx], r9b
        mov [rdi + rdx - 1], sil
    6:  ret

        // Above 64 bytes: backwards if the target begins within the source.
    7:  mov rcx, rdi
        sub rcx, rsi
        cmp rcx, rdx
        jb 22f
        cmp rdx, {long}
        jb 8f
        neg rcx
        cmp rcx, rdx
        jb 8f
        mov rcx, rdx
        rep movsb
        ret

        // Forwards. The last 32 bytes are in xmm6 and xmm7, since the loop may overwrite them.
    8:  sub rdx, 32
        xor ecx, ecx
    9:  movups xmm2, [rsi + rcx]
        movups xmm3, [rsi + rcx + 16]
        movups [rdi + rcx], xmm2
        movups [rdi + rcx + 16], xmm3
        add rcx, 32
        cmp rcx, rdx
        jb 9b
        movups [rdi + rdx], xmm6
        movups [rdi + rdx + 16], xmm7
        ret

        // Backwards. The first 32 bytes are in xmm0 and xmm1.
    22: movups xmm2, [rsi + rdx - 16]
        movups xmm3, [rsi + rdx - 32]
        movups [rdi + rdx - 16], xmm2
        movups [rdi + rdx - 32], xmm3
        sub rdx, 32
        cmp rdx, 32
        ja 22b
        movups [rdi], xmm0
        movups [rdi + 16], xmm1
        ret
        ",
        long = const LONG,
    )
}

/// From this length on, the string instruction is faster than the loop.
const LONG: usize = 2048;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_length_alignment_and_overlap_copies_exactly_its_bytes() {
        let long = [LONG - 1, LONG, LONG + 1, 2 * LONG + 7];
        for length in (0..=130).chain(long) {
            let from = length + 40 + length % 16;
            let before: Vec<u8> =
                (0..3 * length + 100).map(|at| (at % 251).to_le_bytes()[0]).collect();
            let near = |place: usize| place - 34..=place + 34;
            for to in near(from - length).chain(near(from)).chain(near(from + length)) {
                let mut bytes = before.clone();
                let start = bytes.as_mut_ptr().cast::<c_void>();
                let copy = if to.abs_diff(from) < length { memmove } else { memcpy };
                // SAFETY: both ranges end at most 3 * length + 89 bytes into the vector.
                let returned = unsafe { copy(start.byte_add(to), start.byte_add(from), length) };
                let expected = [&before[..to], &before[from..][..length], &before[to + length..]];
                assert!(bytes == expected.concat(), "{length} bytes from {from} to {to}");
                assert_eq!(returned, start.wrapping_byte_add(to));
            }
        }
    }
}
