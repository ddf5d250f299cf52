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
/** The group ffdhe2048 of RFC 7919. Without a group, QEMU searches a new prime for each server's key, which takes 0.3 s. */
const DH_GROUP = `-----BEGIN DH PARAMETERS-----
MIIBCAKCAQEA//////////+t+FRYortKmq/cViAnPTzx2LnFg84tNpWp4TZBFGQz
+8yTnc4kmz75fS/jY2MMddj2gbICrsRhetPfHtXV/WVhJDP1H18GbtCFY2VVPe0a
87VXE15/V8k1mE8McODmi3fipona8+/och3xWKE2rec1MKzKT0g6eXq8CrGCsyT7
YdEIqUuyyOP7uWrat2DX9GgdT0Kj3jlN9K5W7edjcrsZCwenyO4KbXCeAvzhzffi
7MA0BM0oNC9hkXL+nOmFg/+OTxIy7vKBg8P+OxtMb61zO7X8vC7CIAXFjvGDfRaD
ssbzSibBsu/6iGtCOGEoXJf//////////wIBAg==
-----END DH PARAMETERS-----
`

/** Returns the paths of the pre-shared key and of the group. QEMU is given only the folder, and expects these names. */
export const keyFilesIn = (folder: string) =>
  [join(folder, 'keys.psk'), join(folder, 'dh-params.pem')] as const

export async function writeKey(folder: string, key: string): Promise<void> {
  const [keyFile, groupFile] = keyFilesIn(folder)
  await writeFile(keyFile, `${KEY_USER}:${key}\n`, { mode: 0o600 })
  await writeFile(groupFile, DH_GROUP)
}

export async function forgetKey({ folder }: KeyPlace): Promise<void> {
  for (const path of keyFilesIn(folder)) await rm(path, { force: true })
}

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
export async function addKey(qmp: Qmp, { key, ...terms }: Key, place: KeyPlace): Promise<void> {
  const { folder, user } = place
  const { endpoint, id } = terms
  await qmp.execute('object-del', { id }).catch(() => {})
  try {
    await writeKey(folder, key)
    if (user !== undefined) for (const path of keyFilesIn(folder)) await chown(path, user, user)
    const named = endpoint === 'client' && { username: KEY_USER }
    await qmp.execute('object-add', { 'qom-type': 'tls-creds-psk', ...terms, dir: folder, ...named })
  } finally {
    if (endpoint === 'client') await forgetKey(place)
  }
}
