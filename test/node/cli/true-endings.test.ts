/** "Drained", "armed" and "complete" are said only on a current report that shows them. */
import test, { type ExecutionContext } from 'ava'
import { fakeIo, peerView, refusing, served, spec, type, vmView } from './support.ts'

async function atTerminal(t: ExecutionContext, replies: Parameters<typeof served>[0], line: string) {
  const peer = await served(replies)
  t.teardown(peer.end)
  return type(peer, line.split(' '), fakeIo({ stdoutTty: true }))
}

test('a host is called drained only if it has no VMs, whatever its last report has counted', async (t) => {
  const drain = (holds: string[]) =>
    atTerminal(t, { 'peer.drain': { ...peerView, vms: 0, draining: true, holds } }, 'peer drain crane')
  t.regex((await drain([])).stderr, /crane is drained, .* after the maintenance/)
  const { exit, stderr } = await drain(['db', 'web'])
  t.is(exit, 0)
  t.regex(stderr, /crane gets no new VMs, but still has db and web\. To empty it: .* --move-vms\n$/)
  t.notRegex(stderr, /is drained|after the maintenance/)
})

test('a drain whose move has failed names the VM that stays', async (t) => {
  const replies = {
    'peer.drain': { ...peerView, draining: true, holds: ['web'] },
    'vm.list': [{ ...vmView, hostId: peerView.id }],
    'vm.move': refusing({ code: 'MOVE_REFUSED', vm: 'web', why: 'no room' }),
  }
  const { exit, stderr } = await atTerminal(t, replies, 'peer drain crane --move-vms')
  t.is(exit, 4)
  t.regex(stderr, /crane is not empty: it still has web\./)
  t.notRegex(stderr, /is drained/)
})

const ARMED = { state: 'armed', at: 'heron', why: '' }

for (const [failover, rpo, marks] of [
  ['automatic', '0', { copy: { ...ARMED, isAutomatic: true } }],
  ['site', '30s', { siteFailover: ARMED }],
] as const)
  test(`vm protect --failover ${failover} says armed only on a current report`, async (t) => {
    const protect = (view: object) => {
      const shown = {
        vm: { ...vmView, ...marks, ...view },
        spec: { ...spec, failover },
        protect: { rpo },
      }
      return atTerminal(t, { 'vm.show': shown }, `vm protect web --failover ${failover} --timeout 20s --yes`)
    }
    t.regex((await protect({})).stderr, /web is armed: heron takes it over/)
    for (const view of [{ stale: true }, { hostState: 'lost' }]) {
      const { exit, stderr } = await protect(view)
      t.not(exit, 0)
      t.notRegex(stderr, /web is armed:/)
    }
  })

test('a VM is not complete before its host has its disks', async (t) => {
  const wait = async (view: object): Promise<number> => {
    const replies = { 'vm.show': { vm: { ...vmView, ...view }, spec } }
    return (await atTerminal(t, replies, 'wait web --for complete --timeout 5s')).exit
  }
  for (const view of [{}, { state: 'paused' }, { state: 'stopped', wanted: 'stopped' }])
    t.is(await wait(view), 0)
  const lacking = { state: 'stopped', wanted: 'stopped', lacksDisks: { hasPoint: false } }
  for (const view of [
    { state: 'stopped' },
    { state: 'starting' },
    { state: 'failed' },
    { stale: true },
    lacking,
  ])
    t.is(await wait(view), 5, JSON.stringify(view))
})
