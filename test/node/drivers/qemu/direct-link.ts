/** Makes a GuestTransfer use QEMU's own stream, through a proxy that calls the same hook as the other path for each piece of memory. */
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { closeSync, openSync, readFileSync, writeSync } from 'node:fs'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import type { ExecutionContext } from 'ava'
import type { GuestTransfer } from '../../../../node/drivers/guest-transfer.ts'
import type { DiskFile } from '../../../../node/drivers/qemu/machine.ts'
import type { DirectAddress } from '../../../../protocols/move/messages.ts'
import type { DirectStreams } from './direct-streams.ts'

const MIB = 1024 ** 2
const PIECE_BYTES = 32 * 1024
/** Of each connection: the handshake of TLS, and the first words of QEMU. */
const GREETING_BYTES = 2_048

/** By attempt. */
export type Addresses = Map<string, DirectAddress>

export function overDirectLink(
  t: ExecutionContext,
  transfer: GuestTransfer<DiskFile>,
  streams: DirectStreams,
  addresses: Addresses,
): GuestTransfer<DiskFile> {
  return {
    ...transfer,
    receive: (machine, order, done) =>
      transfer.receive(machine, { ...order, isDirect: true }, (outcome) => {
        if (!outcome.ok) return done(outcome)
        void proxyTo(t, outcome.value!, streams).then((address) => {
          addresses.set(order.m, address)
          done(outcome)
        })
      }),
    send: (vm, order, ...rest) => transfer.send(vm, { ...order, direct: addresses.get(order.m) }, ...rest),
  }
}

async function proxyTo(
  t: ExecutionContext,
  to: DirectAddress,
  streams: DirectStreams,
): Promise<DirectAddress> {
  const sockets: Socket[] = []
  const cut = (): void => sockets.forEach((socket) => socket.destroy())
  let turn: Promise<void> = Promise.resolve()
  const pass = async (near: Socket, far: Socket): Promise<void> => {
    let bytes = 0
    for await (const read of near.iterator({ destroyOnReturn: false }))
      for (let at = 0; at < read.length; at += PIECE_BYTES) {
        const piece = read.subarray(at, at + PIECE_BYTES)
        if ((bytes += piece.length) > GREETING_BYTES) await (turn = turn.then(() => streams.before('memory')))
        await new Promise((resolve) => far.write(piece, resolve))
      }
    far.end()
  }
  const server = createServer({ allowHalfOpen: true }, (near) => {
    const far = connect({ ...to, allowHalfOpen: true })
    sockets.push(near, far)
    far.on('error', () => near.destroy()).pipe(near)
    near.on('error', () => {})
    pass(near, far).catch(cut)
  })
  await once(server.listen(0, to.host), 'listening')
  t.teardown(() => {
    server.close()
    cut()
  })
  return { ...to, port: (server.address() as AddressInfo).port }
}

/** Fills most of a guest's memory with noise. Otherwise all of it fits the buffers of the sockets, and no hook holds QEMU back. */
export function fillMemory(pid: number, memoryMiB: number): void {
  const [, start = ''] = readFileSync(`/proc/${pid}/maps`, 'utf8')
    .matchAll(/^(\w+)-(\w+) rw/gm)
    .find(([, from, to]) => Number(`0x${to}`) - Number(`0x${from}`) === memoryMiB * MIB)!
  const file = openSync(`/proc/${pid}/mem`, 'r+')
  for (let mib = 4; mib < memoryMiB - 4; mib++)
    writeSync(file, randomBytes(MIB), 0, MIB, Number(`0x${start}`) + mib * MIB)
  closeSync(file)
}
