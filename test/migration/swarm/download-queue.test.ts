import test from 'ava'
import { nextDownload, type Queued } from '../../../migration/swarm/download-queue.ts'
import { DOWNLOADS_MAX } from '../../../protocols/limits.ts'

const from = (source: string, lane?: Queued['lane']): Queued => ({ sources: [source], lane })
const fill = (lane?: Queued['lane']): Queued[] =>
  Array.from({ length: DOWNLOADS_MAX }, (_, n) => from(`shop${n}`, lane))

test('first copies hold up neither a replica nor a pull', (t) => {
  for (const other of [from('shop0', 'replica'), from('shop0')])
    t.is(nextDownload(fill('first-copy'), [from('late', 'first-copy'), other]), other)
})

test('the source with the fewest downloads goes first, and of equals the oldest request', (t) => {
  const busy = from('busy', 'replica')
  const quiet = from('quiet', 'replica')
  const later = from('later', 'replica')
  t.is(nextDownload([from('busy', 'replica')], [busy, quiet, later]), quiet)
})

test('a source sends two first copies at a time', (t) => {
  const copy = from('shop', 'first-copy')
  t.deepEqual([nextDownload([copy], [copy]), nextDownload([copy, copy], [copy])], [copy, undefined])
})

test('the disks of a guest that is off wait for nothing', (t) => {
  const urgent = { ...from('shop0'), isUrgent: true }
  t.is(nextDownload([fill(), fill(), fill(), fill()].flat(), [from('other'), urgent]), urgent)
})
