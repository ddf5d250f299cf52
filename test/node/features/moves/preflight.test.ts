/** A move that cannot end well is refused before anything changes, with a way out. */
import test from 'ava'
import { failed, type Outcome } from '../../../../protocols/outcome.ts'
import { describeFailure, nextStep } from '../../../../protocols/errors.ts'
import { specNamed } from '../../../../simulator/operators.ts'
import { FILTERS } from '../../../../node/placement/filters.ts'
import { specOf } from '../../../../node/vm/spec/stored-spec.ts'
import { REMEDIES } from '../../../../node/features/moves/host/remedies.ts'
import { type Listener, parseForward, takes } from '../../../../node/vm/forwards.ts'
import { Mesh } from '../../mesh.ts'

const abilities = { machines: [1, 2], uefi: false, v2: true, bridges: ['br0'], vlans: [] }

function equip(mesh: Mesh, name: string, has: Partial<typeof abilities>, listeners: Listener[] = []): void {
  mesh.host(name).abilities = { ...abilities, ...has }
  Object.assign(mesh.context(name).ports.host, { listeners: () => listeners })
}

/** The text and the next step of a refusal. */
const said = (outcome: Outcome<unknown>): [string, string | undefined] =>
  outcome.ok ? ['accepted', undefined] : [describeFailure(outcome.failure), nextStep(outcome.failure)]

test('the destination is asked first: bridge, firmware, room, name and port', (t) => {
  const mesh = new Mesh()
  for (const name of ['aa-1', 'aa-2']) equip(mesh, name, { uefi: true, bridges: ['br0', 'br1'] })
  equip(mesh, 'bb-1', {}, [{ protocol: 'tcp', address: '', port: 8022 }])
  equip(mesh, 'bb-2', {})
  mesh.run(6_000)
  const cases: [name: string, spec: object, why: RegExp, next: RegExp][] = [
    ['net', { nics: [{ kind: 'bridge', bridge: 'br1' }] }, /bb-1: has no bridge br1/, /--map-bridge br1=/],
    ['efi', { firmware: 'uefi' }, /bb-1: has no UEFI firmware/, /apt install ovmf/],
    [
      'ssh',
      { nics: [{ kind: 'user', forwards: ['8022:22'] }] },
      /listens on 8022\/tcp/,
      /vm set ssh --forward/,
    ],
  ]
  for (const [name, more, why, next] of cases) {
    const created = mesh.answer<{ id: string; host: string }>('aa-1', 'vm.create', {
      spec: { ...specNamed(name), machine: 2, ...more },
      start: true,
      dryRun: false,
    })
    t.true(created.ok, said(created)[0])
    if (!created.ok) return
    const { id, host } = created.value
    mesh.until(`${name} runs`, () => mesh.whereRuns(id).length > 0)
    const before = mesh.context('bb-1').agreement.site.appliedIndex
    const [text, step = ''] = said(mesh.answer(host, 'vm.move', { name, to: 'bb-1', mode: 'auto' }))
    t.regex(text, why)
    t.regex(step, next)
    t.is(mesh.vm('aa-1', id)?.move, undefined)
    t.deepEqual(mesh.whereRuns(id), [host])
    t.is(mesh.context('bb-1').agreement.site.appliedIndex, before)
  }
})

for (const to of ['aa-2', 'bb-1']) {
  test(`a VM gets the bridge of its new host with the move to ${to}, and keeps its own until then`, (t) => {
    const mesh = new Mesh()
    for (const name of ['aa-1', 'aa-2', 'bb-1', 'bb-2']) equip(mesh, name, {})
    equip(mesh, to, { bridges: ['lan'] })
    mesh.run(6_000)
    const spec = { ...specNamed('web'), machine: 2, nics: [{ kind: 'bridge', bridge: 'br0' }] }
    const made = { spec, start: true, dryRun: false }
    const { id, host } = mesh.value<{ id: string; host: string }>('aa-1', 'vm.create', made)
    t.is(host, 'aa-1')
    mesh.until('it runs', () => mesh.whereRuns(id).length > 0)
    const bridgeAt = (name: string): unknown => {
      const record = mesh.vm(name, id)
      return record && specOf(record).nics[0]?.bridge
    }
    const terms = { name: 'web', to, mode: 'auto', bridges: { br0: 'lan' } }
    const { job } = mesh.value<{ job: string }>('aa-1', 'vm.move', terms)
    mesh.until('it is marked', () => mesh.vm('aa-1', id)?.move?.m === job)
    t.is(bridgeAt('aa-1'), 'br0')
    // The source resumes the move from its site's log: its copy of the mesh's log may be behind then.
    t.regex(mesh.vm('aa-1', id)?.move?.spec ?? '', /"lan"/)
    mesh.host('aa-1').kill()
    mesh.host('aa-1').start()
    mesh.until('it runs there', () => mesh.whereRuns(id).includes(to), 60_000)
    mesh.until('its record has the bridge', () => bridgeAt(to) === 'lan')
  })
}

test('a destination whose port was taken since refuses before the take, and the VM runs on', (t) => {
  const mesh = new Mesh()
  for (const name of ['aa-1', 'aa-2', 'bb-1', 'bb-2']) equip(mesh, name, {})
  mesh.run(6_000)
  const spec = { ...specNamed('web'), machine: 2, nics: [{ kind: 'user', forwards: ['8022:22'] }] }
  const { id, host } = mesh.value<{ id: string; host: string }>('aa-1', 'vm.create', {
    spec,
    start: true,
    dryRun: false,
  })
  mesh.until('it runs', () => mesh.whereRuns(id).length > 0)
  mesh.slowDisks('bb-1', 500)
  const job = mesh.move(host, 'web', 'bb-1')
  mesh.phaseIs(host, job, 'preparing')
  equip(mesh, 'bb-1', {}, [{ protocol: 'tcp', address: '127.0.0.1', port: 8022 }])
  mesh.until('the move has failed', () => mesh.job(host, job)?.state === 'failed')
  t.regex(mesh.job(host, job)?.error ?? '', /8022/)
  mesh.until('it runs on', () => mesh.whereRuns(id).length > 0)
  t.deepEqual(mesh.whereRuns(id), [host])
})

test('an address of its own does not take a port from another', (t) => {
  const listener = (address: string): Listener => ({ protocol: 'tcp', address, port: 53 })
  const cases: [listener: string, forward: string, isTaken: boolean][] = [
    ['127.0.0.53', '53:53', true],
    ['127.0.0.53', '127.0.0.1:53:53', false],
    ['', '127.0.0.1:53:53', true],
    ['127.0.0.53', '53:53/udp', false],
  ]
  for (const [address, text, isTaken] of cases) {
    const forward = parseForward(text)
    t.is(forward && takes(listener(address), forward), isTaken, `${address} and ${text}`)
  }
})

test('whatever keeps a VM from a host has a way out', (t) => {
  const host = {
    id: 'a',
    name: 'a',
    capacity: { cpus: 0, memoryMiB: 0, diskBytes: 0, driver: 'none', labels: {} },
    committed: { cpus: 0, memoryMiB: 0, diskBytes: 0 },
    vms: [],
    available: false,
    why: '',
  }
  const request = { vm: 'web', cpus: 1, memoryMiB: 1, diskBytes: 1, labels: { disk: 'ssd' } }
  for (const { name, refuse } of FILTERS) {
    const why = refuse(host, request)
    // A row with a plain sentence says the way out in it.
    if (typeof why === 'object') t.true(why.say in REMEDIES, name)
  }
})

/** A running VM on aa-1 with these cards. */
function withCards(mesh: Mesh, name: string, nics: object[]): string {
  const id = mesh.running(name, 'aa-1')
  mesh.value('aa-1', 'vm.set', { name, changes: { nics }, dryRun: false })
  mesh.value('aa-1', 'vm.restart', { name })
  return id
}

const hasAddresses = (mesh: Mesh, name: string, addresses: Record<string, string[]>): object =>
  Object.assign(mesh.context(name).ports.host, { addresses: () => addresses })

test('a forward needs its address and its port, which the move itself does not take away', (t) => {
  const mesh = new Mesh()
  const listeners: Listener[] = []
  for (const name of ['aa-1', 'aa-2', 'bb-1']) equip(mesh, name, {}, name === 'bb-1' ? listeners : [])
  hasAddresses(mesh, 'bb-1', { eth0: ['198.51.100.7/24'] })
  mesh.run(6_000)
  const move = (name: string): Outcome<{ job: string }> =>
    mesh.answer('aa-1', 'vm.move', { name, to: 'bb-1', mode: 'live' })
  withCards(mesh, 'bound', [{ kind: 'user', forwards: ['192.0.2.1:8080:80'] }])
  t.regex(said(move('bound'))[0], /does not have the address 192.0.2.1, on which the VM forwards 8080\/tcp/)

  const id = withCards(mesh, 'ssh', [{ kind: 'user', forwards: ['8022:22'] }])
  const { hypervisor } = mesh.host('bb-1')
  const receive = hypervisor.receive.bind(hypervisor)
  hypervisor.receive = (machine, m, done) => {
    listeners.push({ protocol: 'tcp', address: '', port: 8022 })
    mesh.world.after(3_000, () => receive(machine, m, done))
  }
  t.true(move('ssh').ok)
  mesh.until('it runs there', () => mesh.whereRuns(id)[0] === 'bb-1', 60_000)
})

test('a move warns when a guest on a bridge would keep an address of another subnet', (t) => {
  const mesh = new Mesh()
  for (const name of ['aa-1', 'aa-2', 'bb-1', 'bb-2']) equip(mesh, name, {})
  for (const name of ['aa-1', 'aa-2']) hasAddresses(mesh, name, { br0: ['192.0.2.1/24'] })
  hasAddresses(mesh, 'bb-1', { br0: ['198.51.100.1/24', '2001:db8::1/64'] })
  mesh.run(6_000)
  withCards(mesh, 'fixed', [{ kind: 'bridge', bridge: 'br0', address: '192.0.2.10/24' }])
  withCards(mesh, 'leased', [{ kind: 'bridge', bridge: 'br0' }])
  const warnings = (method: string, name: string, to: string, mode: string): string =>
    mesh.value<{ warnings?: string[] }>('aa-1', method, { name, to, mode }).warnings?.join() ?? ''
  t.regex(
    warnings('vm.forecast', 'fixed', 'bb-1', 'cold'),
    /fixed address 192.0.2.10\/24, but bridge br0 on .*bb-1 is in another subnet \(198.51.100.1\/24\)/,
  )
  t.is(warnings('vm.forecast', 'fixed', 'aa-2', 'live'), '')
  t.is(warnings('vm.forecast', 'fixed', 'bb-2', 'live'), '', 'its subnet is not known')
  t.is(warnings('vm.forecast', 'leased', 'bb-1', 'cold'), '', 'it asks for another address')
  t.regex(warnings('vm.move', 'leased', 'bb-1', 'live'), /until its DHCP lease ends/)
})

test('of the hosts of a site, a move takes one that accepts the VM and its running guest', (t) => {
  const mesh = new Mesh([1, 3])
  mesh.running('web', 'aa-1')
  const chosen = (mode: string): string =>
    mesh.value<{ host: string }>('aa-1', 'vm.forecast', { name: 'web', to: 'bb', mode }).host
  const takesNoRunningGuest = (host: string): unknown =>
    Object.assign(mesh.context(host).ports.drivers.main.transfer as object, { platform: () => undefined })
  const first = chosen('auto')
  takesNoRunningGuest(first)
  const second = chosen('auto')
  t.deepEqual([second === first, chosen('live'), chosen('cold')], [false, second, first])
  // It publishes more than it has now.
  mesh.host(second).abilities = { ...abilities, machines: [] }
  const third = chosen('live')
  t.is(new Set([first, second, third]).size, 3)
  takesNoRunningGuest(third)
  t.is(chosen('auto'), first)
})

test('a full disk at either end is named with its host, also by a forecast', (t) => {
  const mesh = new Mesh()
  const id = mesh.running('web', 'aa-1')
  const terms = { name: 'web', to: 'bb-1', mode: 'auto' }
  mesh.context('bb-1').ports.host.disk = () => ({ totalBytes: 2 ** 30, freeBytes: 0 })
  const [why, next] = said(mesh.answer('aa-1', 'vm.forecast', terms))
  t.regex(why, /^web cannot move: on bb-1 .*the disk is nearly full/)
  t.is(next, 'godwit image prune --dry-run on bb-1')

  mesh.host('aa-1').disks.capture = (_, done) => done(failed({ code: 'DISK_FULL', path: '/data' }))
  const full = /^web cannot leave (aa\/)?aa-1: a move first stores .* the disk of \/data is full/
  t.regex(said(mesh.answer('bb-2', 'vm.forecast', terms))[0], full)
  for (const mode of ['auto', 'cold']) {
    const { job } = mesh.value<{ job: string }>('aa-1', 'vm.move', { ...terms, to: 'bb-2', mode })
    mesh.until('it has failed', () => mesh.job('aa-1', job)?.code === 'DISK_FULL')
    t.regex(mesh.job('aa-1', job)?.error ?? '', full)
    t.deepEqual(mesh.whereRuns(id), ['aa-1'])
  }
})

test('inside a site the forecast captures no disk while the link is tested', (t) => {
  const mesh = new Mesh()
  mesh.running('web', 'aa-1')
  const steps: string[] = []
  mesh.context('aa-2').speeds.from = (_peer, done) =>
    void mesh.world.after(1_000, () => {
      steps.push('tested')
      done(50_000_000)
    })
  const { drivers } = mesh.context('aa-1').ports
  const capture = drivers.capture.bind(drivers)
  Object.assign(drivers, {
    capture(...args: Parameters<typeof capture>) {
      steps.push('capturing')
      capture(...args)
    },
  })
  mesh.value('aa-1', 'vm.forecast', { name: 'web', to: 'aa-2' })
  t.deepEqual(steps.slice(0, 2), ['tested', 'capturing'])
})
