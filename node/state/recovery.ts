/**
 * Tracks what a group has to learn again after `raft recover` (design.md, section 3, Loss). Its log may lack the newest
 * entries: VMs that were placed, moves that were taken. No lost entry ends a grant:
 *
 *   recovered ──every known host is unheard──▶ each host presents its grants, and then reports that these were all
 *             ──▶ heard; for each VM the highest epoch wins. A host that stays silent keeps the VMs that the log gives it
 *
 * Invariant: a move that started before the recovery is cancelled only when its destination is known not to have taken
 * it. After a lost take the VM runs there; a source that is told of a cancel would run it a second time.
 */
import { MOVES_ACROSS_RECOVERIES } from '../../protocols/features.ts'
import type { PeerId } from '../../protocols/ids.ts'
import { LINEAGE_MAX, MEMBER_ID_LENGTH_MAX, PEERS_MAX } from '../../protocols/limits.ts'
import {
  boolean,
  dictionary,
  integer,
  list,
  type Of,
  optional,
  record,
  since,
  text,
} from '../../protocols/shape.ts'

export const generation = integer(0, 2 ** 40)

/** The member that started the generation; empty when it was rebuilt from a host's own records. */
export const member = text(MEMBER_ID_LENGTH_MAX, 0)
/** The earlier generations of a group's log that the generation from a recovery replaces, oldest first. */
export const lineage = list(generation, LINEAGE_MAX)

const recoveryShape = record({
  generation,
  by: optional(member),
  before: optional(lineage),
  /**
   * The hosts, including removed ones, that have not yet presented all their grants to this generation of the recovered
   * group.
   */
  unheard: dictionary(boolean, 2 * PEERS_MAX),
})
export type Recovery = Of<typeof recoveryShape>

/** The field with a group's last recovery. It is absent in a group that was never recovered. */
export const recovery = optional(recoveryShape)

export type Recovering = { readonly recovery?: Recovery | undefined }

export const generationOf = ({ recovery: found }: Recovering): number => found?.generation ?? 0

/**
 * Placeholders in `unheard`, the hosts that have yet to report their VMs to a recovered log. They stand for hosts that
 * joined after the backup or saved file from which the log's generation was started. The number of those hosts is
 * unknown, so these entries are never removed.
 */
const UNKNOWN_HOSTS = { backup: '*', file: '**' } as const
export const isUnknownHost = (host: PeerId): boolean => host.startsWith(UNKNOWN_HOSTS.backup)

/** Whether this generation, or one that it continues, was restored from a saved snapshot. */
export const isFromFile = ({ recovery: found }: Recovering): boolean =>
  found?.unheard[UNKNOWN_HOSTS.file] === true

/** Whether a member began this generation from a backup. */
export const isFromBackup = ({ recovery: found }: Recovering, member: string): boolean =>
  found?.by === member && found.unheard[UNKNOWN_HOSTS.backup] === true

/**
 * Returns the hosts that have not presented all their grants to the recovered group. The list is empty in a group that
 * was never recovered.
 */
export const silentIn = ({ recovery: found }: Recovering): PeerId[] => Object.keys(found?.unheard ?? {})

/** Whether a host has not yet reported all its grants to the recovered group. */
export const isUnheard = ({ recovery: found }: Recovering, host: PeerId): boolean =>
  found?.unheard[host] === true

/** Records that a host has reported all its grants to the recovered log of generation `in_`. */
export function heard({ recovery: found }: Recovering, host: PeerId, in_: number): undefined {
  if (found?.generation === in_) delete found.unheard[host]
}

/**
 * The fields of the command that cancels a move. `begun` is the log generation in which the destination may have taken
 * the VM, as far as the move's source knows. It is absent or 0 if unknown.
 */
export const begun = {
  begun: optional(generation),
  /**
   * Whether `begun` must equal the log's current generation for the move to be cancelled safely. Without this field any
   * higher number counts too, although it may come from a rival recovery of the same log.
   */
  only: since(MOVES_ACROSS_RECOVERIES, optional(boolean)),
}

/**
 * Returns the fields `begun` and `only` for a group of the given feature level. Members of an older release compare the
 * numbers of the log's generations, and a rival recovery of the same log may have a higher number, so they get either
 * their own generation or 0.
 */
export const onlyIn = (
  { generation: current, level }: { readonly generation: number; readonly level: number },
  begunIn: number,
): { begun: number; only?: true } =>
  level >= MOVES_ACROSS_RECOVERIES
    ? { begun: begunIn, only: true }
    : { begun: begunIn === current ? begunIn : 0 }

/**
 * Whether a log entry that a recovery has lost may have completed the move. `host` is the move's destination, if it is
 * still known.
 */
export function isUncertain(
  state: Recovering,
  { begun: of = 0, only = false }: { readonly begun?: number; readonly only?: boolean },
  host: PeerId | undefined,
): boolean {
  const current = generationOf(state)
  if (only ? of === current : of >= current) return false
  return host === undefined || isUnheard(state, host)
}

/**
 * Returns the record of a new generation. Every known host must present its grants, and so must every host that had not
 * done so in the generation `before`. `by` is the member that starts the generation, and `over` is another generation
 * that it replaces (generations.ts). `from` is set if it starts from a backup or file of any age, so that unknown hosts
 * may have joined since.
 */
export const recovered = (
  next: number,
  hosts: readonly PeerId[],
  before?: Recovery,
  {
    by = '',
    over = 0,
    from,
  }: {
    readonly by?: string
    readonly over?: number
    readonly from?: keyof typeof UNKNOWN_HOSTS | undefined
  } = {},
): Recovery => ({
  generation: next,
  by,
  before: [...new Set([...(before?.before ?? []), before?.generation ?? 0, over])].slice(-LINEAGE_MAX),
  unheard: {
    ...before?.unheard,
    ...Object.fromEntries(
      [...hosts, ...(from === undefined ? [] : [UNKNOWN_HOSTS[from]])].map((host) => [host, true]),
    ),
  },
})
