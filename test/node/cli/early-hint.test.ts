/** The hint at `--early` for a start that may wait long for its disks. */
import test from 'ava'
import { hintAtEarly } from '../../../node/cli/commands/vms/early-flag.ts'
import type { Session } from '../../../node/cli/session.ts'

const GIB = 1024 ** 3

function hint(of: 'data' | 'disks', sizes: (number | undefined)[], isEarly = false): string {
  const notes: string[] = []
  const session = { has: () => isEarly, note: (line: string) => notes.push(line) }
  hintAtEarly(session as unknown as Session, of, sizes)
  return notes.join('\n')
}

test('a time that comes from the sizes of disks says that it holds for full disks', (t) => {
  t.regex(hint('data', [10 * GIB]), /^the download may take 36 min at 20 Mbit\/s; with --early/)
  t.regex(hint('disks', [4 * GIB, undefined, 6 * GIB]), /^if the 10 GiB of disks are full, .* 36 min/)
})

test('a short download, and a command that has the flag, get no hint', (t) => {
  t.is(hint('data', [GIB / 4, undefined]), '')
  t.is(hint('data', [10 * GIB], true), '')
})
