/** A dry run foresees the refusals that follow from its own earlier steps, and from hosts that are lost or drained. */
import test from 'ava'
import { specNamed } from '../../../simulator/operators.ts'
import { ABILITIES } from '../../pairs/simulated.ts'
import { TypedMesh } from '../typed-mesh.ts'

/** The sites aa and bb, whose hosts have 16 GiB each. */
class Sites extends TypedMesh {
  constructor(aa: number, bb: number) {
    super([aa, bb])
    this.equip(ABILITIES)
    this.run(30_000)
  }

  /** Types a dry run and then the real command, expects `exit` of both, and returns what the dry run has printed. */
  async both(line: string, exit: number, stdin = '', at = 'aa-1'): Promise<string> {
    const dry = await this.type(`${line} --dry-run`, at, exit, stdin)
    await this.type(line, at, exit, stdin)
    return dry
  }

  /** Creates VMs that are given as name, GiB of memory and host. */
  async createVms(...vms: readonly (readonly [string, number, string])[]): Promise<void> {
    for (const [name, size, host] of vms)
      await this.type(`vm create ${name} --image base --memory ${size}GiB --host ${host}`)
    this.run(20_000)
  }
}

const documents = (...all: readonly object[]): string =>
  all.map((each) => JSON.stringify(each)).join('\n---\n')
const vmOf = (vm: string, memory: string, more: object = {}): object => ({
  vm,
  site: 'bb',
  memory,
  disks: [{ size: '64MiB' }],
  ...more,
})

for (const [line, says] of [
  ['vm move a b --to aa-2', /no host can run b/],
  ['peer drain aa-1 --move-vms', /b would stay[^]*1 VM would be moved/],
  ['site evacuate aa --to bb', /2 VMs would be moved/],
] as const)
  test(`${line} counts the earlier moves against the destination`, async (t) => {
    const mesh = new Sites(2, 1)
    await mesh.createVms(['a', 6, 'aa-1'], ['b', 6, 'aa-1'], ['c', 6, 'aa-2'])
    t.regex(await mesh.both(line, 7), says)
  })

test('the dry run of a drain keeps the only room for a large VM free, as the drain does', async (t) => {
  const mesh = new Sites(3, 1)
  await mesh.createVms(['a', 4, 'aa-1'], ['b', 8, 'aa-1'], ['c', 6, 'aa-2'], ['d', 10, 'aa-3'])
  t.regex(await mesh.both('peer drain aa-1 --move-vms', 0), /2 VMs would be moved/)
})

test('a drain that leaves VMs names them', async (t) => {
  const mesh = new Sites(2, 1)
  await mesh.type('vm create web --image aa/base --site bb')
  t.regex(await mesh.type('peer drain bb/bb-1'), /bb-1 gets no new VMs, but still has web\./)
})

test('apply gives a VM the room that an earlier document frees', async (t) => {
  const mesh = new Sites(1, 1)
  const apply = (...all: object[]) => mesh.both('apply -f - --yes', 0, documents(...all))
  await apply(vmOf('x', '10GiB'), vmOf('y', '4GiB'))
  t.regex(await apply(vmOf('x', '4GiB'), vmOf('y', '10GiB')), /2 to update/)
})

test('apply counts its earlier VMs against hosts, ports and quotas', async (t) => {
  const mesh = new Sites(1, 1)
  const apply = (exit: number, ...all: object[]) => mesh.both('apply -f - --yes', exit, documents(...all))
  t.regex(await apply(7, vmOf('x', '10GiB'), vmOf('y', '10GiB')), /bb\/y: would fail[^]*6144 of 16384 free/)
  await apply(0, vmOf('x', '4GiB'), vmOf('y', '4GiB'))
  t.regex(await apply(7, vmOf('x', '9GiB'), vmOf('y', '9GiB')), /bb\/y: would fail/)

  await mesh.both('vm set bb/y --memory 9GiB', 4)

  const nics = [{ kind: 'user', forwards: ['8080:80'] }]
  await apply(0, vmOf('off', '64MiB', { nics, start: false }), vmOf('on', '64MiB', { nics }))
  const others = { nics, site: 'aa' }
  t.regex(await apply(7, vmOf('p', '64MiB', others), vmOf('q', '64MiB', others)), /in use by p/)

  const member = (name: string): object => vmOf(name, '64MiB', { project: 'shop' })
  t.regex(
    await apply(7, { project: 'shop', quota: { cpus: 1 } }, member('k'), member('l')),
    /other VMs leave/,
  )
  await mesh.type('project set shop --cpus 2')
  t.regex(await apply(7, member('l'), member('m')), /bb\/m: would fail[^]*quota/)
})

test('site recover fails as a dry run too if no VM can come back', async (t) => {
  const mesh = new Sites(1, 1)
  await mesh.type('vm create z --image aa/base', 'bb-1')
  mesh.run(60_000)
  mesh.host('bb-1').kill()
  mesh.run(120_000)
  const dry = await mesh.both('site recover bb --to aa --force --yes', 1)
  t.regex(dry, /would fail, because z cannot come back/)
  t.notRegex(dry, /without --force/)
})

test('the dry runs for a lost host say that they assume --force, and that a deletion would wait', async (t) => {
  const mesh = new Sites(3, 1)
  await mesh.createVms(['w', 1, 'aa-3'], ['x', 1, 'aa-3'])
  await mesh.type('vm protect w --replica aa-2 --rpo 30s')
  await mesh.type('vm create z --image aa/base', 'bb-1')
  await mesh.type('vm protect z --replica aa/aa-1 --rpo 30s', 'bb-1')
  mesh.run(90_000)
  for (const name of ['aa-3', 'bb-1']) {
    mesh.host(name).cutPower()
    mesh.run(120_000)
  }
  for (const [line, exit] of [
    ['vm failover w', 4],
    ['token create --replaces aa/aa-3', 2],
    ['site recover bb --to aa', 4],
  ] as const) {
    t.regex(await mesh.type(`${line} --dry-run`), /the real command is refused without --force/, line)
    await mesh.type(`${line} --yes`, 'aa-1', exit)
    t.notRegex(await mesh.type(`${line} --force --dry-run`), /without --force/, line)
  }
  t.notRegex(await mesh.type('vm failover w --as fork --dry-run'), /without --force/)
  t.regex(
    await mesh.both('vm delete w --yes', 5),
    /aa-3 does not answer, so the deletion would only be recorded/,
  )
  await mesh.both('vm delete x --force --yes', 0)
})

test('a dry run sees that no peer could take over a vote', async (t) => {
  const mesh = new Sites(2, 1)
  await mesh.both('peer drain bb/bb-1', 0)
  await mesh.both('peer drain aa-1', 0)
  await mesh.type('peer drain aa-2 --dry-run', 'aa-1', 4)
  t.regex(await mesh.both('peer remove aa-2 --yes', 4), /still votes in mesh, site\/aa: all peers that could/)
  // The refused removal has left the peer drained.
  await mesh.both('peer drain aa-2', 4)
  await mesh.both('peer drain aa-1 --undo', 0)
  await mesh.both('peer remove aa-2 --yes', 0)
})

test('site limit sees that no trusted peer could take over the votes', async (t) => {
  const mesh = new Sites(1, 1)
  await mesh.both('peer drain aa-1', 0)
  t.regex(await mesh.both('site limit bb --yes', 4), /still votes in mesh/)
})

test('the dry run of a drain sees that a volume has nowhere to go', async (t) => {
  const mesh = new Sites(1, 1)
  await mesh.type('vm create w --image base --volume data')
  await mesh.type('vm delete w --yes')
  t.regex(await mesh.both('peer drain aa-1 --move-vms', 4), /volume data/)
})

test('site protect needs a quorum as a dry run too', async (t) => {
  const mesh = new Sites(3, 1)
  for (const name of ['aa-2', 'aa-3']) mesh.host(name).kill()
  mesh.run(60_000)
  t.like(mesh.answer('aa-1', 'site.protect', { changes: { every: '1h' }, dryRun: true }), { ok: false })
})

test('the dry run of an ingress sees that its network has no address left', async (t) => {
  const mesh = new Sites(1, 1)
  await mesh.type('network create lab --subnet 10.77.0.0/28')
  const nics = [{ kind: 'network', network: 'lab' }]
  const create = (at: number) => mesh.answer('aa-1', 'vm.create', { spec: { ...specNamed(`v${at}`), nics } })
  const refused = Array.from({ length: 16 }, (_, at) => at).find((at) => !create(at).ok)
  t.like(create(refused ?? 0), { failure: { code: 'NO_ADDRESS' } })
  t.regex(await mesh.both('network route lab --host aa-1', 4), /address/)
})
