/**
 * QEMU's own stream from host to host: several connections, each compressed with zstd and encrypted with a key that the destination makes
 * for one attempt. It carries only the memory. Changed blocks and the last word cross in the migration stream, as on the other path.
 */
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { rm } from 'node:fs/promises'
import { connect } from 'node:net'
import { z } from 'zod'
import type { DirectAddress } from '../../../../protocols/move/messages.ts'
import { outputOf } from '../../../../storage/files/workers/subprocess.ts'
import { textOf } from '../../../base/files.ts'
import { qemuFailure } from '../../common/failures.ts'
import { addKey, keyFileIn, type KeyPlace } from '../pairing/copy-address.ts'
import type { Qmp } from '../qmp.ts'
import { type Migration, setCapabilities } from './migration.ts'

/** More channels are no faster, and take more CPU time from guests. Both ends need the same number. */
const CHANNELS = 4
const KEY = 'migration-key'
/** Inside a site. QEMU cannot cancel a migration while it dials, so the peer tries the port first. */
const DIAL_MS = 3_000
const SS_MS = 2_000

/** With a shared key GnuTLS would choose ChaCha20, which takes several times as long on a CPU with AES instructions. */
const AES_FIRST = 'NORMAL:-CIPHER-ALL:+AES-128-GCM:+CHACHA20-POLY1305'
const hasAes = (): boolean => /\baes\b/.test(textOf('/proc/cpuinfo', 'utf8'))

export type Listening = { readonly host: string; readonly ports: string }

async function useKey(qmp: Qmp, endpoint: 'client' | 'server', key: string, place: KeyPlace): Promise<void> {
  await qmp.execute('migrate-set-parameters', { 'tls-creds': '' })
  await addKey(qmp, { id: KEY, endpoint, key, ...(hasAes() && { priority: AES_FIRST }) }, place)
  // Never `return-path`: two threads then use one session of GnuTLS, and the source's QEMU aborts when the link fails.
  await setCapabilities(qmp, ['multifd'])
  await qmp.execute('migrate-set-parameters', {
    'tls-creds': KEY,
    'multifd-channels': CHANNELS,
    'multifd-compression': 'zstd',
  })
}

const listenersSchema = z.object({ 'socket-address': z.tuple([z.object({ port: z.coerce.number() })]) })

/** The key's file is read for each connection, so it stays until `forgetKey`. */
export async function listenDirectly(
  qmp: Qmp,
  { host, ports }: Listening,
  place: KeyPlace,
): Promise<DirectAddress> {
  const key = randomBytes(32).toString('hex')
  const [first = '', last] = ports.split('-')
  await useKey(qmp, 'server', key, place)
  await qmp.execute('migrate-incoming', channelTo({ host, port: first, to: Number(last ?? first) }))
  const [{ port }] = listenersSchema.parse(await qmp.execute('query-migrate'))['socket-address']
  return { host, port, key }
}

export const forgetKey = ({ folder }: KeyPlace): Promise<void> => rm(keyFileIn(folder), { force: true })

const channelTo = (address: object): Record<string, unknown> => ({
  channels: [{ 'channel-type': 'main', addr: { transport: 'socket', type: 'inet', ...address } }],
})

/** The source's end. */
export class DirectStream {
  wireBytes = 0
  memoryBytes = 0
  readonly #address: DirectAddress
  #acknowledgedBytes: number | undefined

  constructor(address: DirectAddress) {
    this.#address = address
  }

  /** @returns The arguments of `migrate`. */
  async prepare(qmp: Qmp, place: KeyPlace, vm: string): Promise<Record<string, unknown>> {
    const { host, key, port } = this.#address
    const socket = connect(port, host)
    await once(socket, 'connect', { signal: AbortSignal.timeout(DIAL_MS) })
      .catch(() =>
        Promise.reject(
          qemuFailure(vm, `port ${port} of ${host} does not answer; open copyPorts in its firewall`),
        ),
      )
      .finally(() => socket.destroy())
    await useKey(qmp, 'client', key, place)
    return channelTo({ host, port: String(port) })
  }

  note(ram: NonNullable<Migration['ram']>): void {
    this.wireBytes = Math.max(this.wireBytes, ram.transferred)
    this.memoryBytes = Math.max(this.memoryBytes, ram['normal-bytes'])
  }

  /** QEMU answers no question while it sends the rest of a paused guest, so the kernel is asked. */
  async askKernel(): Promise<void> {
    const { host, port } = this.#address
    const sockets = await outputOf(['ss', '-Htin', 'dst', `[${host}]:${port}`], SS_MS)
    const bytes = sockets.matchAll(/bytes_acked:(\d+)/g).reduce((sum, [, each]) => sum + Number(each), 0)
    const moreBytes = Math.max(0, bytes - (this.#acknowledgedBytes ?? bytes))
    this.#acknowledgedBytes = bytes
    this.wireBytes += moreBytes
    this.memoryBytes += moreBytes
  }
}
