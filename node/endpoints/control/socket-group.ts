/**
 * Sets which users may open a socket of this peer: root, and the members of one Unix group. There are two sockets,
 * because Node cannot tell which user has connected. So the socket that a user can open determines that user's role.
 *
 * Without a configured group, the socket for operators belongs to the group that may enter its folder, else to the
 * group `godwit` if the host has one; only root can change its group.
 */
import { chmodSync, chownSync, statSync } from 'node:fs'
import { dirname } from 'node:path'
import { describeFailure, failureOf } from '../../../protocols/errors.ts'
import { textOf } from '../../base/files.ts'

const GROUP = 'godwit'
const GROUP_ENTERS = 0o010
const ALL_ENTER = 0o001
/** The folder mode that lets group members open a file by name, but not list the folder. */
const ENTERED_BY_GROUP = 0o710

/**
 * Gives a socket to the default group, for a peer without a configured group.
 * @param name The group to use if the socket's folder is not shared with a group.
 */
export function shareWithGroup(socket: string, name = GROUP): void {
  if (process.getuid?.() !== 0) return
  const folder = dirname(socket)
  const { gid, mode } = statSync(folder)
  const isShared = (mode & GROUP_ENTERS) !== 0
  const group = isShared && gid !== 0 ? gid : gidOf(name)
  if (group === undefined) return
  chownSync(socket, 0, group)
  if (!isShared) letIn(folder, group)
}

/**
 * Gives a socket to the configured group.
 * @returns The reason why the group's members cannot use the socket, or undefined if they can.
 */
export function giveToGroup(socket: string, name: string): string | undefined {
  const folder = dirname(socket)
  const group = gidOf(name)
  if (group === undefined) return `this host has no group ${name}`
  try {
    chownSync(socket, statSync(socket).uid, group)
    const { gid, mode } = statSync(folder)
    if ((mode & ALL_ENTER) !== 0 || (gid === group && (mode & GROUP_ENTERS) !== 0)) return undefined
    const isOfAnother = (mode & GROUP_ENTERS) !== 0 && gid !== 0 && (mode & 0o777) !== ENTERED_BY_GROUP
    if (isOfAnother) return `${folder} is open to another group only`
    letIn(folder, group)
    return undefined
  } catch (error) {
    return describeFailure(failureOf(error))
  }
}

function letIn(folder: string, group: number): void {
  const { mode, uid } = statSync(folder)
  chownSync(folder, uid, group)
  chmodSync(folder, (mode & 0o7777) | GROUP_ENTERS)
}

/** Returns a message that says who may open the socket, and how to get access. */
export function whoMayOpen(socket: string): string {
  const group = groups().find(({ gid }) => gid === groupOf(socket))?.name
  if (group === undefined || group === 'root')
    return `only root may use this peer; to let others: groupadd --system ${GROUP}, restart the peer, and add them to that group`
  return `only root and members of the group ${group} may use this peer; to become one: sudo usermod -aG ${group} $USER, then log in again`
}

/**
 * Returns the group id of `path`. If this user cannot reach the path, it returns the group of the folder that blocks
 * the way.
 */
function groupOf(path: string): number | undefined {
  try {
    return statSync(path).gid
  } catch {
    return path === dirname(path) ? undefined : groupOf(dirname(path))
  }
}

/**
 * Resolves a group name or number. Groups of a directory service are not in /etc/group, so they must be given by
 * number.
 */
const gidOf = (name: string): number | undefined =>
  /^\d{1,9}$/.test(name) ? Number(name) : groups().find((each) => each.name === name)?.gid

function groups(): { readonly name: string; readonly gid: number }[] {
  return textOf('/etc/group', 'utf8')
    .split('\n')
    .flatMap((line) => {
      const [name = '', , gid] = line.split(':')
      return gid === undefined ? [] : [{ name, gid: Number(gid) }]
    })
}
