/** Several VMs move in the order of their dependencies, and each gets its result. */
import test from 'ava'
import { ok } from '../../../protocols/outcome.ts'
import { inMoveOrder } from '../../../node/features/moves/plans/move-steps.ts'
import { jobView, peerView, refusing, served, spec, type, vmView } from './support.ts'

const vms = [
  { name: 'web', dependsOn: ['db', 'cache'] },
  { name: 'cache', dependsOn: ['db'] },
  { name: 'db', dependsOn: ['elsewhere'] },
  { name: 'lone', dependsOn: [], policy: 'pinned' },
]
const idOf = (name: string): string => `${name}-id`
const named = (name: string) => vms.find((each) => name === each.name || name === idOf(each.name))

const moved: string[] = []
const peer = await served({
  'vm.move-batch': refusing({ code: 'UNSUPPORTED', what: 'vm.move-batch' }),
  'vm.list': () => ok(vms.map(({ name }) => ({ ...vmView, name, id: idOf(name) }))),
  'vm.show': ({ name }: { name: string }) => {
    const vm = named(name)
    if (vm === undefined) return refusing({ code: 'NOT_FOUND', what: 'vm', name })()
    return ok({ vm: { ...vmView, name: vm.name, id: idOf(vm.name) }, spec: { ...spec, ...vm } })
  },
  'vm.move': ({ name, to }: { name: string; to: string }) => {
    moved.push(`${name} ${to}`)
    const why = 'hill has no bridge br1'
    if (name.startsWith('cache'))
      return refusing({ code: 'MOVE_REFUSED', vm: 'cache', why, next: 'godwit x' })()
    return ok({ job: jobView.id })
  },
  'vm.forecast': ({ name }: { name: string }) =>
    name === idOf('lone') ? refusing({ code: 'MOVE_REFUSED', vm: 'lone', why: 'it is pinned' })() : ok({}),
  'job.show': () => ok({ ...jobView, state: 'done', phase: 'done' }),
  'peer.drain': () => ok({ ...peerView, vms: 4 }),
})
test.after.always(() => peer.end())

test('each VM moves after those that it depends on', (t) => {
  const order = (names: string[]): string[] =>
    inMoveOrder(names.map((name) => named(name) ?? { name, dependsOn: [] })).map(({ name }) => name)
  t.deepEqual(order(['web', 'cache', 'db']), ['db', 'cache', 'web'])
  t.deepEqual(order(['lone', 'web', 'db']), ['lone', 'db', 'web'])
  const circle = ['a', 'b'].map((name) => ({ name, dependsOn: ['a', 'b'] }))
  t.is(inMoveOrder(circle).length, 2)
})

test.serial('vm move of several VMs goes on after a refusal, and says which it was', async (t) => {
  moved.length = 0
  const said = await type(peer, ['vm', 'move', 'web', 'cache', 'db', '--to', 'hill', '-o', 'json'])
  t.deepEqual(moved, ['db-id hill', 'cache-id hill', 'web-id hill'])
  t.is(said.exit, 7, said.stderr)
  const { failures, items } = JSON.parse(said.stdout)
  t.is(items.length, 2)
  t.like(failures, [{ code: 'MOVE_REFUSED', next: 'godwit x', details: { name: 'cache' } }])
})

test.serial('peer drain --move-vms --to empties a peer into another site', async (t) => {
  moved.length = 0
  await type(peer, ['peer', 'drain', 'crane', '--move-vms', '--to', 'hill'])
  t.deepEqual(moved, ['db-id hill', 'cache-id hill', 'web-id hill'])
  t.like(await type(peer, ['peer', 'drain', 'crane', '--to', 'hill']), { exit: 2 })
})

test.serial('peer drain --move-vms empties a peer, and says what stays and why', async (t) => {
  moved.length = 0
  const said = await type(peer, ['peer', 'drain', 'crane', '--move-vms'])
  t.deepEqual(moved, ['db-id auto', 'cache-id auto', 'web-id auto'])
  t.is(said.exit, 7)
  t.regex(said.stderr, /cache cannot move: hill has no bridge br1\n {2}try: godwit x/)
  t.regex(
    said.stderr,
    /lone cannot move: it is pinned to its host\n {2}try: godwit vm set lone --policy autonomous/,
  )
})

test.serial('a dry run of a drain says which VMs would stay', async (t) => {
  moved.length = 0
  const said = await type(peer, ['peer', 'drain', 'crane', '--move-vms', '--dry-run'])
  t.regex(said.stderr, /lone would stay: .*it is pinned\n3 VMs would be moved/)
  t.is(said.exit, 7)
  t.deepEqual(moved, [])
})
