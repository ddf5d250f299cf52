/**
 * Defines how a VM's host reaches a synchronous copy: the listen address, the NBD export names, and the TLS pre-shared
 * key.
 */
import { createSocket } from 'node:dgram'
import { lookup } from 'node:dns/promises'
import { once } from 'node:events'
import { chown, rm, writeFile } from 'node:fs/promises'
import { isIP } from 'node:net'
import { join } from 'node:path'
import type { Qmp } from '../qmp.ts'

/** The port for a route lookup. Connecting a UDP socket sends nothing, so any port will do. */
const ANY_PORT = 9

/**
 * Returns the single address on which the NBD server of a VM's synchronous copy listens for `host`. It is the source
 * address of the route to `host`, unless this peer is configured to listen on other addresses only.
 * @param listen The multiaddrs of this peer's configuration.
 */
export async function addressToward(host: string, listen: readonly string[]): Promise<string> {
  const { address, family } = await lookup(host)
  await using socket = createSocket(family === 6 ? 'udp6' : 'udp4')
  socket.connect(ANY_PORT, address)
  await once(socket, 'connect')
  const routed = socket.address().address
  const own = listen.map((each) => each.split('/')[2] ?? '').filter((each) => isIP(each) === family)
  return own.some((each) => [routed, '0.0.0.0', '::'].includes(each)) ? routed : (own[0] ?? routed)
}

export const exportName = (session: string, slot: number): string => `${session}-${slot}`

const KEY_USER = 'godwit'
/** Returns the path of the pre-shared key file. QEMU is given only the folder, and expects this file name. */
export const keyFileIn = (folder: string): string => join(folder, 'keys.psk')
export const writeKey = (folder: string, key: string): Promise<void> =>
  writeFile(keyFileIn(folder), `${KEY_USER}:${key}\n`, { mode: 0o600 })

/** A folder from which QEMU can read a key file, and QEMU's user if it differs from the peer's user. */
export type KeyPlace = { readonly folder: string; readonly user: number | undefined }
type Key = {
  readonly id: string
  readonly endpoint: 'client' | 'server'
  readonly key: string
  readonly priority?: string
}

/**
 * Gives QEMU a TLS pre-shared key, replacing any object with the same id. A client reads its key only once, so the key
 * file is kept only for a server.
 */
export async function addKey(qmp: Qmp, { key, ...terms }: Key, { folder, user }: KeyPlace): Promise<void> {
  const path = keyFileIn(folder)
  const { endpoint, id } = terms
  await qmp.execute('object-del', { id }).catch(() => {})
  try {
    await writeKey(folder, key)
    if (user !== undefined) await chown(path, user, user)
    const named = endpoint === 'client' && { username: KEY_USER }
    await qmp.execute('object-add', { 'qom-type': 'tls-creds-psk', ...terms, dir: folder, ...named })
  } finally {
    if (endpoint === 'client') await rm(path, { force: true })
  }
}
