/** The rows of marks, and what the displays make of them. */
import test from 'ava'
import { viewOf } from '../../../node/cli/columns/columns.ts'
import type { VmView } from '../../../node/rpc/views.ts'
import { linesOf, marksOf, noticesOf, type VmMarks } from '../../../node/vm/vm-marks.ts'
import type { Cause } from '../../../protocols/causes.ts'

/** Makes every field required, so that an optional field which only one side has is a difference. */
type Whole<T> = T extends readonly (infer Item)[]
  ? Whole<Item>[]
  : T extends object
    ? { -readonly [K in keyof T]-?: K extends 'cause' ? Cause : Whole<NonNullable<T[K]>> }
    : T

test('the view of a VM has the marks of the wire, field for field', (t) => {
  // The compiler makes this check: each of the two types must be assignable to the other.
  const viewed = {} as Whole<Pick<VmView, keyof VmMarks>>
  const sent: Whole<VmMarks> = viewed
  t.is(sent satisfies typeof viewed, viewed)
})

test('only marks that are set are passed on, without their unset fields', (t) => {
  const vm = {
    name: 'web',
    slow: false,
    asRoot: true,
    safeAt: undefined,
    copies: [],
    incomplete: { doneBytes: 1, totalBytes: 2, stalled: undefined },
  }
  t.deepEqual(marksOf(vm), { asRoot: true, incomplete: { doneBytes: 1, totalBytes: 2 } })
  t.deepEqual(marksOf(undefined), {})
  const copy = { kind: 'replica', holder: 'mast', atMs: 1 } as const
  t.deepEqual(marksOf({ copies: [{ ...copy, isCurrent: undefined }] }), { copies: [copy] })
})

test('the command line, the status page and the console show a mark by its row', (t) => {
  const vm = {
    wanted: 'running',
    copy: { state: 'armed', at: 'heron', why: '' },
    siteFailover: { state: 'waits', at: '', why: 'no holder answers', since: '2026-01-01T00:00:00.000Z' },
    incomplete: { doneBytes: 1_024, totalBytes: 2_048 },
  } as const
  const cellOf = (key: string) => {
    const column = viewOf('vm').columns.find((each) => each.key === key)
    return [column?.value(vm as never), column?.text?.(vm as never, 0)]
  }
  t.deepEqual(cellOf('failover'), ['armed', 'armed, copy on heron; site: waits: no holder answers'])
  t.deepEqual(cellOf('health'), [null, '-'])
  t.deepEqual(linesOf(vm), {
    copy: { text: 'armed, copy on heron', isFault: false },
    siteFailover: { text: 'waits: no holder answers', isFault: true },
  })
  t.regex(noticesOf(vm).join(), /^It has started early: 50% of its data is here, .* until it is complete\.$/)
})
