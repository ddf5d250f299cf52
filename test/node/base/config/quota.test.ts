import test from 'ava'
import { parseQuota } from '../../../../node/base/config/quota.ts'

const quotas: [text: string, quota: ReturnType<typeof parseQuota>][] = [
  ['off', 'off'],
  ['80%', { share: 0.8 }],
  ['100%', { share: 1 }],
  ['200GiB', { bytes: 200 * 1024 ** 3 }],
  ['1.5TiB', { bytes: 1.5 * 1024 ** 4 }],
  ['512B', { bytes: 512 }],
  ['0%', undefined],
  ['101%', undefined],
  ['200', undefined],
  ['200 GiB', { bytes: 200 * 1024 ** 3 }],
  ['200GB', { bytes: 200 * 1024 ** 3 }],
  ['200g', { bytes: 200 * 1024 ** 3 }],
  ['-1GiB', undefined],
  ['', undefined],
]
for (const [text, quota] of quotas)
  test(`a quota is read: ${text || '(nothing)'}`, (t) => {
    t.deepEqual(parseQuota(text), quota)
  })
