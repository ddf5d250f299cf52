/** Whether a guest can move while it runs, and whether it can start at all, between real hosts. */
import test from 'ava'
import type { MoveForecast } from '../../../../node/rpc/views.ts'
import { whyNoCpu } from '../../../../node/features/moves/host/cpu-model-checks.ts'
import { followEngine, whyCold } from '../../../../node/features/moves/host/live-checks.ts'
import { whyNeverLive } from '../../../../node/features/moves/host/running-spec.ts'
import { withReachableBits } from '../../../../node/drivers/qemu/engine.ts'
import { CPU_LEVELS, levelsWith } from '../../../../node/vm/cpu-levels.ts'
import { vmSpec } from '../../../../node/vm/spec/spec-checks.ts'
import { writeSpec } from '../../../../node/vm/spec/stored-spec.ts'
import { type Engine, message, type Platform } from '../../../../protocols/move/messages.ts'
import { spelled } from '../../../../protocols/wording/phrases.ts'
import { specNamed } from '../../../../simulator/operators.ts'
import { Mesh } from '../../mesh.ts'
import { guestOn, platformOf, RECORDED, type Recorded } from './recorded-hosts.ts'
import { refusalOf } from '../../../refusals.ts'

const LEVEL = { model: 'qemu64', features: [...(CPU_LEVELS.get('x86-64-v2-aes') ?? [])], addressBits: 36 }
const SECOND_LAYOUT = { model: 'qemu64', features: [...(CPU_LEVELS.get('x86-64-v2') ?? [])], addressBits: 40 }

const MOVES: [from: Recorded, cpu: object, to: Recorded, why: RegExp][] = [
  ['Xeon-Platinum-9242', {}, 'Core-i7-8700', /lacks .*avx512bw, .* and \d+ more$/],
  ['Core-i7-8700', {}, 'Core-i7-8550U', /lacks hle, .*rtm/],
  ['Core-i7-8700', {}, 'Xeon-W3520', /lacks .*aes/],
  ['Xeon-W3520', {}, 'Xeon-Platinum-9242', /^$/],
  ['Xeon-Platinum-9242', LEVEL, 'Core-i7-8550U', /^$/],
  ['Xeon-Platinum-9242', LEVEL, 'Xeon-W3520', /lacks aes, pclmulqdq$/],
  ['EPYC-7502', LEVEL, 'Xeon-Platinum-9242', /is AuthenticAMD, that of the destination GenuineIntel/],
  ['Xeon-Gold-6130', SECOND_LAYOUT, 'Core-i7-8700', /40 address bits, that of the destination 39/],
  ['Core-i7-8550U', SECOND_LAYOUT, 'Core-i7-8700', /^$/],
  ['Core-i7-8550U', SECOND_LAYOUT, 'Xeon-W3520', /39 address bits, that of the destination 36/],
]
for (const [from, cpu, to, why] of MOVES)
  test(`from ${from} to ${to} with ${JSON.stringify(cpu).slice(-20)}: ${why.source}`, (t) => {
    const guest = withReachableBits(guestOn(from, cpu), platformOf(from))
    t.regex(whyCold(guest, platformOf(to)), why)
  })

test('every guest fits a host like its own, and its engine fits a message', (t) => {
  for (const name of RECORDED) {
    const engine = guestOn(name)
    const seed = { kind: 'seed', m: '0'.repeat(26), vm: `harbour1-${'0'.repeat(26)}`, images: [], engine }
    const read = message.decode(message.encode(seed as never)) as { engine: Engine }
    t.is(whyCold(read.engine, platformOf(name)), '', name)
  }
})

test('the highest level of each host', (t) => {
  const best = (name: Recorded): string | undefined =>
    levelsWith((feature) => platformOf(name).cpu.features.includes(feature)).at(-1)
  t.deepEqual(RECORDED.map(best), [
    'x86-64-v4',
    'x86-64-v4',
    'x86-64-v3',
    'x86-64-v3',
    'x86-64-v3',
    'x86-64-v2',
    undefined,
  ])
})

test('the machine type decides, and the version of the QEMU that runs the guest', (t) => {
  const guest = guestOn('EPYC-7502')
  t.is(whyCold(guest, platformOf('EPYC-7502', '7.2.22')), '')
  const without = { ...platformOf('EPYC-7502', '13.0.0'), machines: ['pc-q35-13.0'] }
  t.regex(whyCold(guest, without), /QEMU 13.0.0 .* does not have the machine type pc-q35-7.2/)
  const emulator = { ...platformOf('EPYC-7502'), driver: 'tcg' }
  t.regex(whyCold({ ...guest, driver: 'tcg', version: '7.2.22' }, emulator), /QEMU 7.2.22 loses memory/)
})

test('a guest whose CPU is not known moves while it runs only if that CPU is the same everywhere', (t) => {
  for (const [driver, model, isLive] of [
    ['kvm', 'qemu64', false],
    ['tcg', 'max', false],
    ['tcg', 'qemu64', true],
  ] as const) {
    const host = { ...platformOf('EPYC-7502'), driver }
    t.regex(whyCold({ driver, version: '10.0.0' }, host, model), isLive ? /^$/ : /has not said what CPU/)
  }
})

test('the suffix that a source of 0.3.0 appends to its accelerator is ignored', (t) => {
  t.is(whyCold({ ...guestOn('EPYC-7502'), driver: 'kvm + CPU checks' }, platformOf('EPYC-7502')), '')
})

test('what a destination has agreed to is void once the guest has started with another CPU', (t) => {
  const guest = guestOn('Xeon-Gold-6130', LEVEL)
  const source = { engine: guest, answer: { answered: '' } }
  for (const same of [guest, { driver: 'kvm', version: '10.0.0' }, { ...guest }]) followEngine(source, same)
  t.is(source.answer.answered, '')
  followEngine(source, guestOn('Xeon-Gold-6130'))
  t.regex(source.answer.answered, /another CPU/)
  t.is(source.engine?.cpu?.model, 'host')
})

const STARTS: [spec: object, from: Recorded | undefined, to: Recorded, why: RegExp][] = [
  [{ machine: 3, cpuModel: 'Haswell' }, undefined, 'Core-i7-8550U', /Haswell: it lacks hle, rtm$/],
  [{ machine: 3, cpuModel: 'Haswell' }, undefined, 'Core-i7-8700', /^$/],
  [{ machine: 3, cpuModel: 'qemu64' }, undefined, 'Core-i7-8550U', /^$/],
  [{ machine: 3, cpuModel: 'EPYC' }, undefined, 'Core-i7-8550U', /lacks cr8legacy, .*sse4a$/],
  [{ cpuModel: 'Haswell' }, 'Core-i7-8700', 'Core-i7-8550U', /lacks hle, rtm$/],
  [{ cpuModel: 'Haswell' }, 'EPYC-7502', 'Core-i7-8550U', /^$/],
  [{ cpuModel: 'host' }, 'EPYC-7502', 'Core-i7-8550U', /^$/],
  [{ cpuModel: 'constructor' }, undefined, 'Core-i7-8700', /does not know the CPU model constructor/],
  [{ machine: 3, memory: '512GiB' }, undefined, 'Core-i7-8700', /39 address bits, and .* needs 40/],
]
for (const [more, from, to, why] of STARTS)
  test(`a start of ${JSON.stringify(more)} from ${from} on ${to}: ${why.source}`, (t) => {
    const spec = vmSpec.parse({ name: 'web', disks: [{ image: 'debian' }], ...more })
    t.regex(spelled(whyNoCpu(spec, platformOf(to), from && platformOf(from)) ?? ''), why)
  })

function equip(mesh: Mesh, name: string, host: Platform, guest: Engine): void {
  Object.assign(mesh.context(name).ports.drivers.main.transfer ?? {}, {
    platform: () => host,
    engine: () => guest,
  })
}

test('a move to a lesser CPU is refused when it is to be live, and cold otherwise', (t) => {
  const mesh = new Mesh()
  const id = mesh.running('web', 'aa-1')
  equip(mesh, 'aa-1', platformOf('Core-i7-8700'), guestOn('Core-i7-8700'))
  equip(mesh, 'bb-1', platformOf('Core-i7-8550U'), guestOn('Core-i7-8550U'))
  for (const mode of ['live', 'warm']) {
    const refused = mesh.answer('aa-2', 'vm.move', { name: 'web', to: 'bb-1', mode })
    t.regex(refusalOf(refused), /lacks hle/)
  }
  const asked = { name: 'web', to: 'bb-1', mode: 'auto' }
  t.like(mesh.value<MoveForecast>('aa-1', 'vm.forecast', asked), { mode: 'cold' })
  const { job } = mesh.value<{ job: string }>('aa-1', 'vm.move', asked)
  const ended = (): { state: string; result: { whyCold?: string } } =>
    mesh.value('aa-1', 'job.show', { name: job })
  mesh.until('the move ends', () => ended().state !== 'running')
  t.regex(ended().result.whyCold ?? '', /lacks hle/)
  t.deepEqual(mesh.whereRuns(id), ['bb-1'])
})

test('a cold move to a host that cannot give the CPU model is refused, and changes nothing', (t) => {
  const mesh = new Mesh()
  const spec = { ...specNamed('web'), cpuModel: 'Skylake-Server' }
  const { id, host } = mesh.value<{ id: string; host: string }>('aa-1', 'vm.create', { spec, start: true })
  mesh.until('web runs', () => mesh.whereRuns(id).length > 0)
  equip(mesh, host, platformOf('Xeon-Gold-6130'), guestOn('Xeon-Gold-6130'))
  equip(mesh, 'bb-1', platformOf('Core-i7-8700'), guestOn('Core-i7-8700'))
  const refused = mesh.answer(host, 'vm.move', { name: 'web', to: 'bb-1', mode: 'cold' })
  t.regex(refusalOf(refused), /bb-1 cannot give .*Skylake-Server: it lacks avx512/)
  t.is(mesh.vm(host, id)?.move, undefined)
})

test('hot-plugged memory prevents a live move only under the emulator, and only until the next boot', (t) => {
  const spec = vmSpec.parse({ name: 'web', machine: 5, memoryMiB: 640, disks: [{ image: 'debian' }] })
  const booted = writeSpec(spec)
  const grown = writeSpec({ ...spec, pluggedMiB: [128] })
  const under = (driver: string): Engine => ({ driver, version: '10.0.13' })
  t.regex(whyNeverLive(booted, grown, under('tcg')) ?? '', /must be restarted/)
  t.is(whyNeverLive(booted, grown, under('kvm')), undefined)
  t.is(whyNeverLive(grown, booted, under('tcg')), undefined)
  t.is(whyNeverLive(grown, undefined, under('tcg')), undefined)
})
