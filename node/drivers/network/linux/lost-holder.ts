/**
 * Replaces the holder, the process that keeps a router's network namespace alive. Running guests cannot get new taps,
 * so a new namespace would cut them off.
 */
import { existsSync, readdirSync, readlinkSync, renameSync } from 'node:fs'
import { basename } from 'node:path'
import { NICS_MAX } from '../../../../protocols/limits.ts'
import { textOf } from '../../../base/files.ts'
import { namespaceDescriptor, tapDescriptor } from '../taps.ts'
import { findDaemon, startDaemon, waitFor } from './namespace.ts'
import { pathOf } from './programs.ts'

/**
 * Starts a new holder, the process that keeps the router's network namespace alive. It does nothing if the holder is
 * alive, or if the namespace is gone.
 * @param daemons The pid files of the daemons inside the namespace.
 */
export async function replaceLostHolder(
  file: string,
  daemons: readonly string[],
  taps: readonly string[],
): Promise<void> {
  if (!existsSync(file) || (await findDaemon(file)) !== undefined) return
  const survivor = (await Promise.all(daemons.map(findDaemon))).find((each) => each !== undefined)
  const path = survivor === undefined ? keptByGuest(taps) : `/proc/${survivor.pid}/ns/net`
  if (path === undefined) return
  // The pid file gets its final name only after the process has left the host's namespace, so that it is not used too
  // early.
  const { pid } = startDaemon(`${file}.new`, 'nsenter', [`--net=${path}`, pathOf('sleep'), 'infinity'])
  await waitFor('nsenter', () => readlinkSync(`/proc/${pid}/ns/net`) !== readlinkSync('/proc/self/ns/net'))
  renameSync(`${file}.new`, file)
}

function keptByGuest(taps: readonly string[]): string | undefined {
  for (const pid of readdirSync('/proc').filter((name) => /^\d+$/.test(name)))
    for (let card = 0; card < NICS_MAX; card++) {
      const path = `/proc/${pid}/fd/${namespaceDescriptor(card)}`
      if (!existsSync(path)) continue
      const tap = /^iff:\s*(\S+)$/m.exec(textOf(`/proc/${pid}/fdinfo/${tapDescriptor(card)}`, 'utf8'))?.[1]
      // The uid map is compared, because any user can create a tap of that name, but only in a user namespace of their
      // own.
      if (
        taps.includes(tap ?? namedBy(pid, card)) &&
        textOf(`/proc/${pid}/uid_map`) === textOf('/proc/self/uid_map')
      )
        return path
    }
  return undefined
}

/**
 * Returns the name of the file that a container's supervisor keeps open instead of a tap. Any user could create such a
 * file, so only root's processes count.
 */
function namedBy(pid: string, card: number): string {
  const path = `/proc/${pid}/fd/${tapDescriptor(card)}`
  const isRoot = /^Uid:\s0\s/m.test(textOf(`/proc/${pid}/status`, 'utf8'))
  return isRoot && existsSync(path) ? basename(readlinkSync(path)) : ''
}
