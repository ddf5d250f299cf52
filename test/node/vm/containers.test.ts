/** Containers in a simulated mesh. One counts on its first volume, or else on the disk of its changes. */
import test from 'ava'
import { fleetAt } from '../../../node/state/fleets/site-fleets.ts'
import { envFileFault, variablesIn } from '../../../node/vm/containers/env-file.ts'
import { fillSecrets } from '../../../node/vm/user-data/secret-filling.ts'
import { newSpec } from '../../../node/vm/spec/spec-checks.ts'
import { specOf } from '../../../node/vm/spec/stored-spec.ts'
import { publish } from '../features/fleets/publish.ts'
import { Mesh } from '../mesh.ts'
import { withImageKeys } from '../../../node/vm/mountable.ts'
import { compareSpecs } from '../../../node/vm/spec/applied-spec.ts'
import { codeOf, refusalOf } from '../../refusals.ts'

const DATA = { volume: 'data', mount: '/data', sizeMiB: 1 }
const disksWith = (image: string, ...more: object[]) => [{ image }, { sizeMiB: 1 }, ...more]
const APP = { name: 'app', runtime: 'container', disks: disksWith('one', DATA) }

class Sites extends Mesh {
  constructor() {
    super([1, 1])
    this.equip({ machines: [1, 2], uefi: false, v2: true, bridges: [], vlans: [], arch: 'x86_64' })
    for (const [name, file] of Object.entries({ one: 'base', two: 'next', bad: 'broken' }))
      this.value('aa-1', 'image.import', { name, path: `${file}.raw`, format: 'auto', container: {} })
    this.ask('aa-1', 'image.import', { name: 'kernel-x86-64', path: 'base.raw', format: 'raw' })
    this.run(12_000)
  }

  start(keys: object = {}) {
    const spec = newSpec.parse({ ...APP, ...keys })
    const outcome = this.answer('aa-1', 'vm.create', { spec, start: true, dryRun: false })
    if (outcome.ok) this.run(10_000)
    return outcome
  }

  set(changes: object, at = 'aa-1') {
    return this.answer(at, 'vm.set', { name: 'app', changes, dryRun: false })
  }

  restart() {
    this.value('aa-1', 'vm.stop', { name: 'app', kill: false })
    this.until('it stops', () => this.guests().length === 0)
    this.value('aa-1', 'vm.start', { name: 'app' })
    this.until('it runs', () => this.guests().length === 1)
    this.run(2_000)
  }

  app(at = 'aa-1') {
    return Object.values(this.context(at).agreement.site.state.vms)[0]!
  }

  hasImage(name: string, at = 'aa-1') {
    const { image } = this.context('aa-1').agreement.site.state.images[name]!
    return this.host(at).disks.stateOf(this.app(at).id)![0]!.image === image
  }

  get count() {
    return this.guests()[0]!.count
  }
}

test('a spec gets the disk for its changes, and each mistake names its key', (t) => {
  t.deepEqual(newSpec.parse({ ...APP, disks: [{ image: 'one' }, DATA] }).disks[1], { sizeMiB: 2_048 })
  t.deepEqual(newSpec.parse({ ...APP, container: { env: { A: 1, B: true } } }).container, {
    env: { A: '1', B: 'true' },
  })
  for (const [keys, expected] of [
    [{ runtime: 'qemu' }, /^disks.2.mount a VM mounts/],
    [{ protect: { rpo: 0 } }, /^protect.rpo .*isolation: vm/],
    [{ failover: 'automatic' }, /^failover .*isolation: vm/],
    [{ disks: [{ sizeMiB: 1 }] }, /^disks.0 the first disk/],
    [{ disks: disksWith('one', { volume: 'a' }) }, /^disks.2 say where/],
    [{ disks: disksWith('one', { ...DATA, mount: '//proc/' }) }, /^disks.2 nothing can be mounted/],
    [{ disks: disksWith('one', { ...DATA, mount: '/a/../b' }) }, /^disks.2.mount must be a path/],
    [{ disks: disksWith('one', DATA, { ...DATA, volume: 'b' }) }, /^disks.3 another disk/],
    [{ container: { env: { VERSION: 1.1 } } }, /in quotes/],
  ] as const) {
    const [issue] = newSpec.safeParse({ ...APP, ...keys }).error?.issues ?? []
    t.regex(`${issue?.path.join('.')} ${issue?.message}`, expected)
  }
})

test('a value in a list of variables stays one value', (t) => {
  t.deepEqual(variablesIn('# a\r\nexport A=b=c #d\r\n\r\nB='), [
    ['A', 'b=c #d'],
    ['B', ''],
  ])
  t.is(envFileFault('A=b\nhunter2'), 'line 2 is not NAME=value')
  const filled = (value: string) => fillSecrets('A=${secret.a}\n', new Map([['a', value]]))
  t.deepEqual(filled('"$x'), { text: 'A="$x\n' })
  t.deepEqual(filled('x\n'), { text: 'A=x\n' })
  t.true('why' in filled('x\nB=y'))
})

test('a new image keeps the volumes, and the container moves cold with its reason', (t) => {
  const mesh = new Sites()
  t.is(codeOf(mesh.start()), 'ok')
  const { count } = mesh
  t.is(codeOf(mesh.set({ disks: disksWith('two', DATA) })), 'ok')
  t.true(mesh.hasImage('one'))
  mesh.restart()
  t.true(mesh.hasImage('two'))
  t.regex(refusalOf(mesh.answer('aa-1', 'vm.move', { name: 'app', to: 'bb', mode: 'live' })), /isolation: vm/)
  mesh.movesTo('aa-1', 'app', 'bb-1')
  mesh.run(2_000)
  t.true(mesh.hasImage('two', 'bb-1'))
  t.true(mesh.count > count)
  t.like(mesh.value('aa-1', 'vm.list', {}), [{ site: 'bb', runtime: 'container' }])
})

test('a new image discards the other changes once, after a snapshot', (t) => {
  const mesh = new Sites()
  mesh.start({ disks: disksWith('one') })
  const { count } = mesh
  mesh.set({ disks: disksWith('two') })
  mesh.restart()
  t.true(mesh.count < count)
  mesh.run(10_000)
  mesh.restart()
  t.true(mesh.count > count)
  const points = mesh.context('aa-1').points.holdings.of(mesh.app().id)
  t.deepEqual(
    points.map(({ point }) => point.description),
    ['before its new image'],
  )
})

test('an older version of an image is the way back, and a system container keeps its image', (t) => {
  const mesh = new Sites()
  mesh.start({ disks: disksWith('two') })
  mesh.value('aa-1', 'image.import', {
    name: 'one',
    path: 'next.raw',
    format: 'auto',
    container: {},
    replace: true,
  })
  mesh.run(2_000)
  t.is(codeOf(mesh.set({ disks: disksWith('one~1'), container: { system: true } })), 'ok')
  t.regex(refusalOf(mesh.set({ disks: disksWith('two'), container: null })), /system container keeps/)
  const origins = { containerIn: () => ({ arch: 'arm64', system: true }) as const }
  const file = newSpec.parse(APP)
  const stored = { ...withImageKeys(file, origins), cpuModel: 'max' }
  t.like(stored, { arch: 'arm64', container: { system: true } })
  t.deepEqual(compareSpecs(stored, file, undefined, false).keys, [])
})

test('no host mounts a disk from outside, or one that a VM has held', (t) => {
  const mesh = new Sites()
  t.regex(refusalOf(mesh.start({ disks: [{ image: 'base', mountable: true }] })), /image of a disk/)
  const foreign = { image: 'base', mount: '/a', mountable: true }
  t.regex(refusalOf(mesh.start({ disks: disksWith('one', foreign) })), /does not mount/)
  t.regex(refusalOf(mesh.start({ runtime: 'qemu', disks: [{ image: 'one' }] })), /image of a container/)
  mesh.start()
  t.regex(refusalOf(mesh.set({ disks: disksWith('one', DATA, foreign) })), /does not mount/)
  t.is(codeOf(mesh.set({ isolation: 'vm' })), 'ok')
  t.notRegex(mesh.app().spec, /mountable/)
  t.regex(refusalOf(mesh.set({ isolation: 'process' })), /does not mount/)
})

test('the image of a container is refused as a disc', (t) => {
  const mesh = new Sites()
  const withDisc = (image: string) => [{ image: 'base' }, { image, media: 'cdrom' }]
  const refusal = /^cdrom: one is the image of a container, not of a disc/
  t.regex(refusalOf(mesh.start({ runtime: 'qemu', disks: withDisc('one') })), refusal)
  t.is(codeOf(mesh.start({ runtime: 'qemu', disks: withDisc('base') })), 'ok')
  t.regex(refusalOf(mesh.set({ disks: withDisc('one') })), refusal)
})

test('a fleet of containers goes back from a broken image, and keeps its volume and a variable of its site', (t) => {
  const mesh = new Sites()
  const rollOut = (image: string, end: string) => {
    const vm = {
      runtime: 'container',
      container: { env: { 'app.image': image } },
      disks: disksWith(image, DATA),
    }
    const template = { vm, update: { checks: ['selftest'], deadline: '10s', bake: '3s' } }
    publish(mesh, { fleet: 'app', template, sites: { bb: { values: { name: 'bb' }, wave: 1 } } })
    const { agreement } = mesh.context('bb-1')
    mesh.run(2_000)
    mesh.until(end, () => agreement.mesh.state.fleets?.['app']?.revisions.at(-1)?.end === end, 90_000)
    mesh.until('current', () => fleetAt(agreement.site.state, 'app').head.report?.state === 'current', 90_000)
  }
  rollOut('one', 'stable')
  mesh.run(30_000)
  const { count } = mesh
  mesh.set({ container: { env: { TILL: '7' } } }, 'bb-1')
  rollOut('bad', 'withdrawn')
  t.true(mesh.hasImage('one', 'bb-1'))
  rollOut('two', 'stable')
  t.true(mesh.hasImage('two', 'bb-1'))
  t.true(mesh.count > count)
  const { container, disks } = specOf(mesh.app('bb-1'))
  t.deepEqual(container, { env: { 'app.image': 'two', TILL: '7' } })
  t.true(disks.every(({ mountable }) => mountable))
})
