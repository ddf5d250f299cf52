/** Rollouts of fleets without checks, which go by their guests' signs of life. */
import test from 'ava'
import type { Life } from '../../../../node/vm/boot-trial.ts'
import { ABILITIES } from '../../../pairs/simulated.ts'
import { TypedMesh } from '../../typed-mesh.ts'

/** A guest's life by the time since its first look. */
type Behaviour = (ageMs: number) => Partial<Life>

const ALIVE: Behaviour = () => ({ sign: 'balloon' })
const SILENT: Behaviour = () => ({})

/** The memory of a revision stands for its image, because a change of it restarts the guest. */
class Tills extends TypedMesh {
  readonly #behaviours = new Map<number, Behaviour>()

  constructor() {
    super([1, 1, 1])
    for (const host of this.cluster.hosts) {
      host.abilities = ABILITIES
      const firstLookMs = new Map<number, number>()
      host.lifeOf = (vm) => {
        const memoryMiB = host.hypervisor.host.guests.get(vm)?.machine.spec.memoryMiB ?? 0
        if (!firstLookMs.has(memoryMiB)) firstLookMs.set(memoryMiB, this.world.nowMs)
        return this.#behaviours.get(memoryMiB)?.(this.world.nowMs - (firstLookMs.get(memoryMiB) ?? 0)) ?? {}
      }
    }
    this.run(30_000)
  }

  apply(memory: number, behaviour: Behaviour, code = 0, more = {}, top = {}): Promise<string> {
    this.#behaviours.set(memory, behaviour)
    const vm = { memory, disks: [{ image: 'base' }], ...more }
    const fleet = {
      fleet: 'till',
      sites: ['aa', 'bb', 'cc'],
      vm,
      update: { waves: [1, '100%'], deadline: '2m' },
      ...top,
    }
    return this.type('apply -f - --wait --yes --timeout 9m', 'aa-1', code, JSON.stringify(fleet))
  }

  memories(): number[] {
    this.run(60_000)
    return this.cluster.hosts.flatMap(({ hypervisor }) =>
      [...hypervisor.host.guests.values()].map(({ machine }) => machine.spec.memoryMiB),
    )
  }

  urgentProblems(): string[] {
    return this.problems('aa-1').flatMap(({ kind, level }) => (level === 'act' ? kind : []))
  }
}

const BAD: Readonly<Record<string, readonly [Behaviour, RegExp]>> = {
  'never gives a sign': [SILENT, /gives no sign of life/],
  'panics late in its boot': [
    (ageMs) => (ageMs < 12_000 ? { sign: 'balloon' } : {}),
    /stopped giving a sign/,
  ],
  'keeps restarting': [
    (ageMs) => ({ sign: 'balloon', boot: `${Math.floor(ageMs / 15_000)}` }),
    /keeps restarting/,
  ],
}

for (const [title, [behaviour, why]] of Object.entries(BAD))
  test(`a guest that ${title} does not get past the first site`, async (t) => {
    const mesh = new Tills()
    await mesh.apply(64, ALIVE)
    t.regex(await mesh.apply(65, behaviour, 1), why)
    t.deepEqual(mesh.memories(), [64, 64, 64])
  })

test('a guest that reboots once is rolled out', async (t) => {
  const mesh = new Tills()
  await mesh.apply(64, ALIVE)
  await mesh.apply(65, (ageMs) => ({ sign: 'balloon', boot: ageMs < 15_000 ? 'first' : 'second' }))
  t.deepEqual(mesh.memories(), [65, 65, 65])
})

test('without any sign, a dead disk goes back within a minute, and another update waits for an operator', async (t) => {
  const mesh = new Tills()
  await mesh.apply(64, SILENT)
  await mesh.apply(64, SILENT, 0, { protect: { every: '1d' } })

  const beganMs = mesh.world.nowMs
  t.regex(await mesh.apply(65, () => ({ deadEnd: 'firmware' }), 1), /its firmware finds nothing to boot/)
  t.true(mesh.world.nowMs - beganMs < 60_000)
  t.deepEqual(mesh.memories(), [64, 64, 64])

  t.regex(await mesh.apply(66, SILENT, 1), /cannot tell whether they work[^]*godwit fleet promote till/)
  t.deepEqual(mesh.memories(), [66, 64, 64])
  t.deepEqual(mesh.urgentProblems(), ['unconfirmed-rollout'])
  await mesh.type('fleet promote till')
  await mesh.type('fleet status till --wait')
  t.deepEqual(mesh.memories(), [66, 66, 66])
  t.deepEqual(mesh.urgentProblems(), [])
})

test('a rollback does not wait for a guest that is stuck in its boot to shut down', async (t) => {
  const mesh = new Tills()
  await mesh.apply(64, ALIVE)
  const gracesMs: number[] = []
  for (const { hypervisor } of mesh.cluster.hosts) {
    const powerOff = hypervisor.powerOff.bind(hypervisor)
    hypervisor.powerOff = (vm, graceMs, done) => {
      gracesMs.push(graceMs)
      powerOff(vm, graceMs, done)
    }
  }
  await mesh.apply(65, () => ({ deadEnd: 'firmware' }), 1)
  t.deepEqual(mesh.memories(), [64, 64, 64])
  t.deepEqual(gracesMs, [120_000, 1_000])
})

test('a revision that restarts nothing does not carry an unconfirmed one past the first site', async (t) => {
  const mesh = new Tills()
  await mesh.apply(64, SILENT)
  await mesh.apply(66, SILENT, 1)
  t.regex(await mesh.apply(66, SILENT, 1, { protect: { every: '1d' } }), /cannot tell whether they work/)
  t.deepEqual(mesh.memories(), [66, 64, 64])
})

test('a new VM without a sign proves no revision', async (t) => {
  const grown = new Tills()
  await grown.apply(64, SILENT)
  await grown.apply(64, SILENT, 0, {}, { count: 2 })
  await grown.apply(66, SILENT, 1, {}, { count: 3 })
  t.deepEqual(grown.memories(), [66, 66, 66, 64, 64, 64, 64])

  const widened = new Tills()
  await widened.apply(64, ALIVE, 0, {}, { sites: ['bb', 'cc'] })
  t.regex(await widened.apply(66, SILENT, 1), /its guests at aa give no sign/)
  t.deepEqual(widened.memories(), [66, 64, 64])
})

test('a revision that only adds sites goes on without a sign', async (t) => {
  const mesh = new Tills()
  await mesh.apply(64, SILENT, 0, {}, { sites: ['cc'] })
  await mesh.apply(64, SILENT)
  t.deepEqual(mesh.memories(), [64, 64, 64])
})
