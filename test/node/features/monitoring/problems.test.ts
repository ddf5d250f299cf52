/** Problems from the states that a peer can be in: what comes first, what is joined, and what is left out because it follows from another. */
import test from 'ava'
import { because } from '../../../../protocols/causes.ts'
import { COMMANDS } from '../../../../node/cli/commands.ts'
import { GLOBAL_OPTIONS, LIST_OPTIONS } from '../../../../node/cli/command.ts'
import { type Known, PROBLEMS, problemsOf } from '../../../../node/features/monitoring/problems/problems.ts'
import { jobView } from '../../cli/support.ts'
import { EXAMPLES, known, peer, silentPeer, vmWith } from './examples.ts'

const kinds = (of: Known): string[] => problemsOf(of).map(({ kind }) => kind)
const first = (of: Known) => problemsOf(of)[0]

test('a mesh that is well has none', (t) => t.deepEqual(problemsOf(known()), []))

test('a site that is cut off is one problem, with its hosts and VMs', (t) => {
  const problems = problemsOf(known({ cut: ['arlon'] }))
  t.is(problems.length, 1)
  t.like(problems[0], {
    level: 'act',
    kind: 'cut-off-site',
    title: 'Site arlon is cut off',
    since: '2026-11-21T11:38:00.000Z',
    next: ['godwit', 'peer', 'list', '--filter', 'site=arlon', '-o', 'wide'],
  })
  t.regex(problems[0]?.text ?? '', /^Neither of its 2 hosts answers: most likely its line\. Its 3 VMs ran/)
})

test('with two sites, neither line is blamed, and no failover is promised without a replica', (t) => {
  const all = known({ cut: ['arlon'] })
  const sites = all.sites
    .filter(({ name, self }) => self || name === 'arlon')
    .map((site) => ({ ...site, ageMs: 3_600_000 }))
  const text = first({ ...all, sites })?.text ?? ''
  t.regex(text, /may be there or in the line of head-office/)
  t.regex(text, /SEEN in godwit vm list is the time of the last report/)
  t.regex(text, /works only if a remaining host has a recovery point/)
})

test('several sites are joined, and all of them mean the own line', (t) => {
  t.is(first(known({ cut: ['aalst', 'arlon'] }))?.title, '2 sites are cut off: aalst and arlon')
  const alone = problemsOf(known({ cut: ['aalst', 'antwerp', 'arlon'] }))
  t.deepEqual(
    alone.map(({ title }) => title),
    ['Site head-office is cut off from all others'],
  )
})

test('each kind has a cause, and a command that exists', (t) => {
  t.deepEqual(Object.keys(EXAMPLES), Object.keys(PROBLEMS))
  for (const [kind, of] of Object.entries(EXAMPLES)) {
    t.deepEqual(kinds(of), [kind])
    const { does, next, text, title } = first(of) ?? { does: '', next: [], text: '', title: '' }
    t.regex(text, /^[\s\S]+[.]$/, kind)
    t.notRegex(title + does, /[.]$|undefined|null|NaN/, kind)
    const [program, ...words] = next
    if (program !== 'godwit') continue
    const command = COMMANDS.find(({ name }) => words.slice(0, name.split(' ').length).join(' ') === name)
    t.truthy(command, `${kind}: ${next.join(' ')}`)
    const options = [...GLOBAL_OPTIONS, ...LIST_OPTIONS, ...(command?.options ?? [])]
    for (const word of words.filter((each) => each.startsWith('-')))
      t.true(
        options.some(({ flags }) => flags.split(/[ ,]+/).includes(word)),
        `${kind}: ${word}`,
      )
  }
})

test('VMs whose remedies differ are not joined', (t) => {
  const reasons = [
    because('no-witness', 'its site has no witness'),
    because({ code: 'port-in-use', port: '80/tcp' }, 'heron cannot start it: port 80/tcp is in use'),
  ]
  const copy = { state: 'in-sync', at: 'heron', since: '2026-11-21T11:00:00.000Z' } as const
  const unarmed = known({
    change: (vm, at) => (reasons[at] ? { ...vm, copy: { ...copy, ...reasons[at] } } : vm),
  })
  const details = new Map(unarmed.vms.map(({ id }) => [id, { spec: { nics: [] }, protect: {} }]))
  t.deepEqual(
    problemsOf({ ...unarmed, details })
      .map(({ next }) => next.slice(1, 3).join(' '))
      .toSorted(),
    ['site witness', 'vm protect'],
  )
})

test('what is to be done now comes first', (t) => {
  const both = known({
    ...vmWith({ state: 'paused', why: 'paused by an operator', cause: { code: 'paused', by: 'operator' } }),
    cut: ['arlon'],
  })
  t.deepEqual(kinds(both), ['cut-off-site', 'paused-vm'])
})

test('a host that was drained may be off, and a move that was repeated may have failed', (t) => {
  t.deepEqual(kinds(silentPeer({ draining: true })), ['drained-host'])
  const failed = { ...jobView, state: 'failed', error: 'x', endedAt: '2026-11-21T11:00:00.000Z' } as const
  const later = { ...jobView, id: 'later', startedAt: '2026-11-21T12:30:00.000Z' }
  t.deepEqual(problemsOf(known({ jobs: [later, failed] })), [])
})

test('a reason gets a capital, unless it begins with a name', (t) => {
  const textOf = (why: string) => first(known(vmWith({ name: 'web', state: 'failed', why })))?.text
  for (const why of ['web did not shut down', 'arlon has no room', 'qemu-img: no such file'])
    t.is(textOf(why), `${why}.`)
  t.is(textOf('the guest crashed'), 'The guest crashed.')
  const jobs = [{ ...jobView, subject: 'gone', state: 'failed', error: 'gone is busy' } as const]
  const { nowMs } = known()
  const ended = jobs.map((job) => ({ ...job, endedAt: new Date(nowMs).toISOString() }))
  t.is(first(known({ jobs: ended }))?.text, 'gone is busy.')
})

test('a disk is full when nothing is free, and a small one is shown in MiB', (t) => {
  const MIB = 1024 ** 2
  for (const [freeMiB, allMiB, title, text] of [
    [0, 40, /is full$/, /^0 B of 40 MiB are free/],
    [30, 40, /is nearly full$/, /^30 MiB of 40 MiB are free/],
    [0, 102_400, /is full$/, /^0 B of 100 GiB are free/],
  ] as const) {
    const problem = first(peer({ diskBytes: allMiB * MIB, diskFreeBytes: freeMiB * MIB }))
    t.regex(problem?.title ?? '', title)
    t.regex(problem?.text ?? '', text)
  }
})

test('a VM that was taken over can move back at once if its old host answers', (t) => {
  const does = (from: string) =>
    first(known(vmWith({ takeover: { from, how: 'lease', at: '2026-11-21T11:40:00Z', stateAt: '' } })))?.does
  t.is(does('removed'), 'see its recovery points')
  t.regex(does(known().peers[0]?.name ?? '') ?? '', /if you want to$/)
})

test('a problem lists the VMs for which its texts have no room', (t) => {
  const copy = { state: 'catching-up', at: 'heron', since: '2026-11-21T11:00:00.000Z', why: '' } as const
  const lagging = known({ change: (vm) => ({ ...vm, copy }) })
  t.regex(first(lagging)?.title ?? '', / and \d+ more$/)
  t.deepEqual(
    first(lagging)?.vms,
    lagging.vms.map(({ name, site }) => `${site}/${name}`),
  )
})
