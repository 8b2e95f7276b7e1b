// libwebp has no SIMD code for WebAssembly, so SIMDe translates its code for SSE. See clang.sh.
#pragma once

// SIMDe would expect the real instructions.
#undef __SSE2__
#undef __SSE4_1__
#undef EMSCRIPTEN
#define SIMDE_ENABLE_NATIVE_ALIASES
#include <simde/x86/sse4.1.h>
#include <wasm_simd128.h>

// SIMDe 0.7 has only loops for these.
#undef _mm_madd_epi16
#undef _mm_movemask_epi8
#undef _mm_mulhi_epi16
#undef _mm_mulhi_epu16
#undef _mm_sad_epu8
#undef _mm_shuffle_epi8
#define _mm_madd_epi16(a, b) ((__m128i)wasm_i32x4_dot_i16x8((v128_t)(a), (v128_t)(b)))
#define _mm_movemask_epi8(a) ((int)wasm_i8x16_bitmask((v128_t)(a)))
#define _mm_mulhi_epi16(a, b) multiply_high_signed((v128_t)(a), (v128_t)(b))
#define _mm_mulhi_epu16(a, b) multiply_high_unsigned((v128_t)(a), (v128_t)(b))
#define _mm_sad_epu8(a, b) sum_differences((v128_t)(a), (v128_t)(b))
// The two differ for indices from 16 to 127, which libwebp does not use.
#define _mm_shuffle_epi8(a, b) ((__m128i)wasm_i8x16_swizzle((v128_t)(a), (v128_t)(b)))

static inline __m128i high_halves(v128_t low, v128_t high) {
  return (__m128i)wasm_i16x8_shuffle(low, high, 1, 3, 5, 7, 9, 11, 13, 15);
}

static inline __m128i multiply_high_signed(v128_t a, v128_t b) {
  return high_halves(wasm_i32x4_extmul_low_i16x8(a, b), wasm_i32x4_extmul_high_i16x8(a, b));
}

static inline __m128i multiply_high_unsigned(v128_t a, v128_t b) {
  return high_halves(wasm_u32x4_extmul_low_u16x8(a, b), wasm_u32x4_extmul_high_u16x8(a, b));
}

static inline __m128i sum_differences(v128_t a, v128_t b) {
  v128_t differences = wasm_v128_or(wasm_u8x16_sub_sat(a, b), wasm_u8x16_sub_sat(b, a));
  v128_t sums = wasm_u32x4_extadd_pairwise_u16x8(wasm_u16x8_extadd_pairwise_u8x16(differences));
  return (__m128i)wasm_u64x2_shr(wasm_i32x4_add(sums, wasm_i64x2_shl(sums, 32)), 32);
}
