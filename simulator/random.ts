/**
 * A seeded random number generator (xoshiro128**, Blackman and Vigna 2018): one seed and purpose always give the same
 * numbers.
 */

type Span = { readonly least: number; readonly range: number }

export type Random = {
  /** A number in [0, 1). */
  (): number
  /** An integer in 0..below-1. */
  below(below: number): number
  /** An integer in least..least+range-1. */
  within(span: Span): number
  chance(probability: number): boolean
  pick<T>(items: readonly T[]): T
  shuffle<T>(items: readonly T[]): T[]
}

/**
 * Returns a random number generator. Each `purpose` has its own stream, so that an extra draw in one component does not
 * shift the draws of another.
 */
export function random(seed: number, purpose: string): Random {
  let a = mix(seed >>> 0)
  for (let i = 0; i < purpose.length; i++) a = mix(a ^ purpose.charCodeAt(i))
  let s0 = mix(a)
  let s1 = mix(a ^ 0x9e3779b9)
  let s2 = mix(a ^ 0x85ebca6b)
  let s3 = mix(a ^ 0xc2b2ae35) | 1
  const rotate = (x: number, k: number): number => (x << k) | (x >>> (32 - k))

  const next = (): number => {
    const result = Math.imul(rotate(Math.imul(s1, 5), 7), 9) >>> 0
    const t = s1 << 9
    s2 ^= s0
    s3 ^= s1
    s1 ^= s2
    s0 ^= s3
    s2 ^= t
    s3 = rotate(s3, 11)
    return result / 2 ** 32
  }
  const below = (bound: number): number => Math.floor(next() * bound)

  return Object.assign(next, {
    below,
    within: ({ least, range }: Span): number => least + below(range),
    chance: (probability: number): boolean => next() < probability,
    pick: <T>(items: readonly T[]): T => items[below(items.length)] as T,
    shuffle: <T>(items: readonly T[]): T[] => {
      const out = [...items]
      for (let i = out.length - 1; i > 0; i--) {
        const j = below(i + 1)
        const moved = out[i] as T
        out[i] = out[j] as T
        out[j] = moved
      }
      return out
    },
  })
}

/** Hashes an integer with splitmix32's finaliser. */
function mix(value: number): number {
  let x = (value + 0x9e3779b9) | 0
  x = Math.imul(x ^ (x >>> 16), 0x21f0aaad)
  x = Math.imul(x ^ (x >>> 15), 0x735a2d97)
  return (x ^ (x >>> 15)) >>> 0
}
