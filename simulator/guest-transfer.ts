/**
 * A fake of live moves, in which a guest's whole memory is its count, the number that it keeps incrementing. The
 * machines at both ends are the hypervisors' (hypervisor.ts); the count crosses the simulated network, which may be cut
 * at any moment.
 *
 *   source        hello ─▶ waits MEMORY_MS, pauses the guest ─▶ count ─▶ done on `held`
 *   destination   ◀─ ready, when it has the machine of that attempt          ◀─ held
 *
 * When the channel closes before `held` the guest is at the source as it was. If the caller allows it, most transfers
 * report success with the count still in flight, which the destination loads a little later; then the guest stays held
 * whatever happens to the channel.
 */
import type { MemoryProgress } from '../migration/move/source.ts'
import type { GuestTransfer, SendOrder, Sent } from '../node/drivers/guest-transfer.ts'
import type { ImageId, PeerId, VmId } from '../protocols/ids.ts'
import type { Engine } from '../protocols/move/messages.ts'
import { type Done, failed, ok } from '../protocols/outcome.ts'
import type { Channel, Transport } from '../protocols/transport.ts'
import type { LateWrites } from './disks.ts'
import type { SimHypervisor } from './hypervisor.ts'
import type { World } from './world.ts'

const PROTOCOL = '/sim/guest/1'
/**
 * The time that sending a guest's memory takes. It is usually a few seconds, so that peers and links can fail
 * meanwhile.
 */
const MEMORY_MS = { min: 50, max: 8_000 }
/**
 * The longest time that the destination takes to load the guest's memory, which is only a counter. It varies, so that
 * the source's offer of the VM arrives before or after the load.
 */
const LOAD_MS_MAX = 40
const EARLY_SHARE = 0.8
/** The progress that every transfer reports. The figures are arbitrary. */
const MEMORY: MemoryProgress = { wireBytes: 1_000, memoryBytes: 10_000, totalBytes: 10_000 }

/**
 * A fake endpoint for a direct connection between the hypervisors. A direct transfer never reports success while the
 * memory is still in flight.
 */
const DIRECT = { host: 'sim', port: 1, key: '0'.repeat(64) }

/** The CPU of every host and its guests, unless a test sets another CPU. */
const CPU = { model: 'qemu64', vendor: 'sim', addressBits: 46, features: [] }

type Message =
  | { readonly kind: 'hello'; readonly vm: VmId; readonly m: string }
  | { readonly kind: 'ready' }
  | { readonly kind: 'count'; readonly count: number }
  | { readonly kind: 'held' }

const encode = (message: Message): Uint8Array => Buffer.from(JSON.stringify(message))
const decode = (frame: Uint8Array): Message => JSON.parse(Buffer.from(frame).toString()) as Message

/**
 * The disk writes that a guest made after its disks were last captured, by move id. They are applied when the guest's
 * counter, which stands for its memory, arrives at the destination. Like the memory, they use no bandwidth.
 */
const IN_FLIGHT = new WeakMap<World, Map<string, LateWrites>>()

function inFlight(world: World): Map<string, LateWrites> {
  const writes = IN_FLIGHT.get(world) ?? new Map<string, LateWrites>()
  IN_FLIGHT.set(world, writes)
  return writes
}

type TransferParts = {
  readonly name: string
  readonly engine: Engine
  readonly hypervisor: SimHypervisor
  readonly transport: Transport
}

export function simGuestTransfer(
  world: World,
  { engine, name, hypervisor, transport }: TransferParts,
): GuestTransfer {
  const random = world.random(`guest transfer ${name} ${world.nowMs}`)
  transport.serve(PROTOCOL, {
    channel: (_, channel) =>
      take(channel, { world, hypervisor }, (load) => world.after(random() * LOAD_MS_MAX, load)),
  })
  return {
    engine: () => ({ cpu: CPU, ...engine }),
    platform: () => ({ cpu: CPU, ...engine, machines: ['pc-q35-7.2'] }),
    estimateMemory: (_, { memoryBytes }, done) =>
      void world.after(0, () =>
        done(
          ok({
            used: MEMORY.memoryBytes / memoryBytes,
            onWire: MEMORY.wireBytes / memoryBytes,
          }),
        ),
      ),
    receive: (machine, { m, isDirect }, done) =>
      hypervisor.receive(machine, m, (outcome) =>
        done(outcome.ok ? ok(isDirect === true ? DIRECT : undefined) : outcome),
      ),
    send(vm, { m, to, images, acknowledged, direct, paused, stopped }, progress, done) {
      const memoryMs = MEMORY_MS.min + random() * (MEMORY_MS.max - MEMORY_MS.min)
      const early = random.chance(EARLY_SHARE) && direct === undefined ? acknowledged : undefined
      return send(
        { vm, m, to, images, memoryMs, acknowledged: early, paused, stopped },
        { world, hypervisor, transport },
        progress,
        done,
      )
    },
  }
}

function take(
  channel: Channel,
  { world, hypervisor }: Omit<Ports, 'transport'>,
  later: (load: () => void) => void,
): void {
  let of: { readonly vm: VmId; readonly m: string } | undefined
  channel.onFrame((frame) => {
    const message = decode(frame)
    if (message.kind === 'hello') {
      if (!hypervisor.awaits(message.vm, message.m)) return channel.close()
      of = message
      channel.send(encode({ kind: 'ready' }))
    } else if (message.kind === 'count' && of !== undefined) {
      const { vm, m } = of
      const late = inFlight(world).get(m) as LateWrites
      later(() =>
        hypervisor.load(vm, m, message.count, late)
          ? channel.send(encode({ kind: 'held' }))
          : channel.close(),
      )
    }
  })
}

type Order = {
  readonly vm: VmId
  readonly m: string
  readonly to: PeerId
  readonly images: readonly ImageId[]
  readonly memoryMs: number
  readonly acknowledged: Done<void> | undefined
  readonly paused: SendOrder['paused']
  readonly stopped: SendOrder['stopped']
}
type Ports = { readonly world: World; readonly hypervisor: SimHypervisor; readonly transport: Transport }

function send(
  { vm, m, to, images, memoryMs, acknowledged, paused, stopped }: Order,
  { world, hypervisor, transport }: Ports,
  progress: (now: MemoryProgress) => void,
  done: Done<Sent>,
): { cancel(): void } {
  let isOver = false
  let pausedAtMs: number | undefined
  let wasRunning = false
  const pausedMs = (): number => (wasRunning ? Math.max(1, world.nowMs - (pausedAtMs ?? world.nowMs)) : 0)
  const fail = (why: string): void => {
    if (isOver) return
    isOver = true
    const outcome = failed({ code: 'HYPERVISOR', vm, why })
    if (pausedAtMs === undefined) return done(outcome)
    if (acknowledged !== undefined) return acknowledged(outcome)
    hypervisor.settle(vm, false)
    stopped?.(false)
    if (wasRunning && hypervisor.host.guests.has(vm)) paused?.(pausedMs())
    done(outcome)
  }
  let close = (): void => {}
  transport.open(to, PROTOCOL, (opened) => {
    if (!opened.ok) return fail('the destination cannot be reached')
    if (isOver) return opened.value.close()
    const channel = opened.value
    close = () => channel.close()
    channel.onClose(() => fail('the link was cut, or the machine at the destination has ended'))
    channel.onFrame((frame) => {
      const { kind } = decode(frame)
      if (isOver) return
      if (kind === 'ready')
        world.after(memoryMs, () => {
          if (isOver) return
          wasRunning = hypervisor.host.guests.get(vm)?.paused === undefined
          const count = hypervisor.hold(vm)
          if (count === undefined) return fail('the guest has ended')
          pausedAtMs = world.nowMs
          if (wasRunning) stopped?.(true)
          progress(MEMORY)
          inFlight(world).set(m, hypervisor.writesSince(vm, images))
          channel.send(encode({ kind: 'count', count }))
          if (acknowledged === undefined) return
          hypervisor.settle(vm, true)
          done(ok({ pausedMs: pausedMs(), isInFlight: true }))
        })
      if (kind === 'held' && pausedAtMs !== undefined) {
        isOver = true
        channel.close()
        if (acknowledged !== undefined) return acknowledged(ok(undefined))
        hypervisor.settle(vm, true)
        done(ok({ pausedMs: pausedMs(), isInFlight: false }))
      }
    })
    channel.send(encode({ kind: 'hello', vm, m }))
  })
  return {
    cancel: () => {
      fail('the move was cancelled')
      close()
    },
  }
}
