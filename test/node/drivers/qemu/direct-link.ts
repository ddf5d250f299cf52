/** Makes a GuestTransfer use QEMU's own stream, through a proxy that calls the same hook as the other path for each piece of memory. */
import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import type { ExecutionContext } from 'ava'
import type { GuestTransfer } from '../../../../node/drivers/guest-transfer.ts'
import type { DiskFile } from '../../../../node/drivers/qemu/machine.ts'
import type { DirectAddress } from '../../../../protocols/move/messages.ts'
import type { DirectStreams } from './direct-streams.ts'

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
      transfer.receive(machine, { ...order, isDirect: true }, async (outcome) => {
        if (outcome.ok) addresses.set(order.m, await proxyTo(t, outcome.value!, streams))
        done(outcome)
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
        streams.sentBytes += piece.length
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
