/**
 * Sets up a direct migration from QEMU to QEMU. It uses several connections (multifd), each compressed with zstd and
 * encrypted with a key that the destination creates for one attempt. It carries only the memory. Changed disk blocks
 * and the final acknowledgement still use the peers' migration stream.
 */
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { connect } from 'node:net'
import { z } from 'zod'
import type { DirectAddress } from '../../../../protocols/move/messages.ts'
import { outputOf } from '../../../../storage/files/workers/subprocess.ts'
import { textOf } from '../../../base/files.ts'
import { qemuFailure } from '../../common/failures.ts'
import { addKey, type KeyPlace } from '../pairing/copy-address.ts'
import type { Qmp } from '../qmp.ts'
import { type Migration, setCapabilities } from './migration.ts'

/**
 * The number of multifd channels, which must be the same at both ends. More channels are no faster, and take more CPU
 * time from guests.
 */
const CHANNELS = 4
const KEY = 'migration-key'
/**
 * The timeout for a test connection to the destination, which is in the same site. QEMU cannot cancel a migration while
 * it connects, so the peer tries the port first.
 */
const DIAL_MS = 3_000
const SS_MS = 2_000

/**
 * A GnuTLS priority string that prefers AES. With a pre-shared key GnuTLS would choose ChaCha20, which is several times
 * slower on a CPU with AES instructions.
 */
const AES_FIRST = 'NORMAL:-CIPHER-ALL:+AES-128-GCM:+CHACHA20-POLY1305'
const hasAes = (): boolean => /\baes\b/.test(textOf('/proc/cpuinfo', 'utf8'))

export type Listening = { readonly host: string; readonly ports: string }

async function useKey(qmp: Qmp, endpoint: 'client' | 'server', key: string, place: KeyPlace): Promise<void> {
  await qmp.execute('migrate-set-parameters', { 'tls-creds': '' })
  await addKey(qmp, { id: KEY, endpoint, key, ...(hasAes() && { priority: AES_FIRST }) }, place)
  // Never enable `return-path`. Two threads would then share one GnuTLS session, and the source's QEMU would abort when
  // the link fails.
  await setCapabilities(qmp, ['multifd'])
  await qmp.execute('migrate-set-parameters', {
    'tls-creds': KEY,
    'multifd-channels': CHANNELS,
    'multifd-compression': 'zstd',
  })
}

const listenersSchema = z.object({ 'socket-address': z.tuple([z.object({ port: z.coerce.number() })]) })

/**
 * Makes the destination's QEMU listen for a direct migration. QEMU reads the key file for each connection, so the file
 * stays until `forgetKey`.
 */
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

const channelTo = (address: object): Record<string, unknown> => ({
  channels: [{ 'channel-type': 'main', addr: { transport: 'socket', type: 'inet', ...address } }],
})

/** The source's end of a direct migration. */
export class DirectStream {
  wireBytes = 0
  memoryBytes = 0
  readonly address: DirectAddress
  #acknowledgedBytes: number | undefined

  constructor(address: DirectAddress) {
    this.address = address
  }

  /** Tests the destination's port, gives QEMU the key, and returns the arguments for `migrate`. */
  async prepare(qmp: Qmp, place: KeyPlace, vm: string): Promise<Record<string, unknown>> {
    const { host, key, port } = this.address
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

  /**
   * Updates the byte counts from the kernel's TCP statistics, because QEMU answers no query while it sends the last
   * memory of a paused guest.
   */
  async askKernel(): Promise<void> {
    const { host, port } = this.address
    const sockets = await outputOf(['ss', '-Htin', 'dst', `[${host}]:${port}`], SS_MS)
    const bytes = sockets.matchAll(/bytes_acked:(\d+)/g).reduce((sum, [, each]) => sum + Number(each), 0)
    const moreBytes = Math.max(0, bytes - (this.#acknowledgedBytes ?? bytes))
    this.#acknowledgedBytes = bytes
    this.wireBytes += moreBytes
    this.memoryBytes += moreBytes
  }
}
