/**
 * Rules about a group's feature level (protocols/features.ts), beside the invariants of Raft. They see the group from
 * outside: the messages that left show which member reported which level, and the applied entries show where the level
 * was raised.
 *
 *   gate       a leader proposes a level only after every member has reported to it, in this term, that it knows the level
 *   effect     nothing of a feature takes effect before the entry that raises the level to it
 *   halts      only a member that does not know the level halts, and it applies nothing from then on
 *   bytes      at one index all states are equal byte by byte, whatever the versions of the members
 */
import { crc32 } from 'node:zlib'
import { FEATURE_LEVEL } from '../../../protocols/features.ts'
import { membersOf } from '../../../protocols/raft/configuration.ts'
import type { MemberId } from '../../../protocols/raft/member.ts'
import type { Message } from '../../../protocols/raft/messages.ts'
import { Violation } from '../../scenario.ts'
import { type Command, isNew } from '../register.ts'
import type { Version } from '../version.ts'
import type { MemberView } from './member-view.ts'

type Upgraded = Pick<MemberView, 'id' | 'raft' | 'machineIndex'> & {
  readonly version: Version
  readonly halted: number | undefined
  bytes(): Uint8Array
}

/**
 * The members' whole states are compared only at every 16th log entry, because encoding a state costs more than
 * applying an entry.
 */
const EVERY = 16

export class FeatureChecks {
  /** The number of commands of the newest feature that took effect, counted once per group. */
  used = 0
  /** How often a member halted because its version does not know the group's feature level. */
  halted = 0
  #usedAt = 0
  readonly #reported = new Map<string, number>()
  readonly #raisedAt = new Map<number, number>()
  readonly #bytes = new Map<number, number>()

  sent(message: Message): void {
    if (message.kind !== 'MsgHeartbeatResp' || message.level === undefined) return
    const { from, to, term, level } = message
    this.#reported.set(`${to} ${term} ${from}`, level)
  }

  proposes({ id, raft }: Upgraded, level: number): void {
    const { term, configuration } = raft
    const lacks = (member: MemberId): boolean =>
      member !== id && (this.#reported.get(`${id} ${term} ${member}`) ?? 0) < level
    const lacking = membersOf(configuration).filter(lacks)
    if (lacking.length > 0) broken(`${id} raises the level to ${level}; not reported by ${lacking.join(' ')}`)
  }

  raised(m: Upgraded, level: number): void {
    for (let each = level; each > 0 && !this.#raisedAt.has(each); each--)
      this.#raisedAt.set(each, m.machineIndex)
  }

  tookEffect({ id, machineIndex }: Upgraded, command: Command): void {
    if (!isNew(command)) return
    const raisedAt = this.#raisedAt.get(FEATURE_LEVEL) ?? Infinity
    if (raisedAt > machineIndex)
      broken(`${id} applied ${command.kind} at ${machineIndex}, before the group had its level`)
    if (machineIndex <= this.#usedAt) return
    this.#usedAt = machineIndex
    this.used++
  }

  halts({ id, version }: Upgraded, level: number): void {
    this.halted++
    if (version.known >= level) broken(`${id} halted at level ${level}, which it knows`)
  }

  applied(m: Upgraded): void {
    if (m.halted !== undefined) broken(`${m.id} halted, and still applied ${m.machineIndex}`)
    if (m.machineIndex % EVERY !== 0) return
    const found = crc32(m.bytes())
    const known = this.#bytes.get(m.machineIndex) ?? found
    if (known !== found) broken(`${m.id} has other state bytes at ${m.machineIndex} than another member`)
    this.#bytes.set(m.machineIndex, found)
  }
}

function broken(what: string): never {
  throw new Violation('F25 Features', what)
}
