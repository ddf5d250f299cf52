import test from 'ava'
import { humanBytes, span } from '../../protocols/wording/amounts.ts'

test('a size has the largest unit that fits, and a decimal below 100', (t) => {
  const sizes = [0, 511.6, 1_024, 1.54 * 1024 ** 3, 240.4 * 1024 ** 3, 2_048 * 1024 ** 5]
  t.deepEqual(sizes.map(humanBytes), ['0 B', '512 B', '1 KiB', '1.5 GiB', '240 GiB', '2048 PiB'])
})

test('all styles give a duration in the same unit', (t) => {
  for (const [ms, ...texts] of [
    [-5, '0 ms', '0 ms', '0ms'],
    [818.6, '819 ms', '819 ms', '819ms'],
    [12_640, '12.6 s', '13 s', '12s'],
    [90_000, '90 s', '90 s', '90s'],
    [150_000, '2.5 min', '3 min', '2m'],
    [24 * 3_600_000, '24 h', '24 h', '24h'],
    [72 * 3_600_000, '3 days', '3 days', '3d'],
  ] as const)
    t.deepEqual([span(ms), span(ms, 'rough'), span(ms, 'compact')], texts)
})
