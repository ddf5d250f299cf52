/** Gives a router's namespace a new holder. Its guests cannot get other taps while they run, so a new namespace would cut them off. */
import { existsSync, readdirSync, readlinkSync, renameSync } from 'node:fs'
import { basename } from 'node:path'
import { NICS_MAX } from '../../../../protocols/limits.ts'
import { textOf } from '../../../base/files.ts'
import { namespaceDescriptor, tapDescriptor } from '../taps.ts'
import { findDaemon, startDaemon, waitFor } from './namespace.ts'
import { pathOf } from './programs.ts'

/** Does nothing while the holder lives, or when nothing is left of the namespace. @param daemons The files of those inside. */
export async function replaceLostHolder(
  file: string,
  daemons: readonly string[],
  taps: readonly string[],
): Promise<void> {
  if (!existsSync(file) || (await findDaemon(file)) !== undefined) return
  const survivor = (await Promise.all(daemons.map(findDaemon))).find((each) => each !== undefined)
  const path = survivor === undefined ? keptByGuest(taps) : `/proc/${survivor.pid}/ns/net`
  if (path === undefined) return
  // Nobody may find it before it has left the host's namespace.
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
      // Any user can make a tap of that name, but only in a user namespace of their own.
      if (
        taps.includes(tap ?? namedBy(pid, card)) &&
        textOf(`/proc/${pid}/uid_map`) === textOf('/proc/self/uid_map')
      )
        return path
    }
  return undefined
}

/** In place of a tap, the supervisor of a container has a file of that name. Any user can make one, so only root's count. */
function namedBy(pid: string, card: number): string {
  const path = `/proc/${pid}/fd/${tapDescriptor(card)}`
  const isRoot = /^Uid:\s0\s/m.test(textOf(`/proc/${pid}/status`, 'utf8'))
  return isRoot && existsSync(path) ? basename(readlinkSync(path)) : ''
}
