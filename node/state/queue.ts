/**
 * Commands that wait for a site which is cut off (`--queue`). The mesh's log carries them, and the site's log decides them.
 *
 *   mesh's log   pending ──the site's leader──▶ taken ──the site's leader──▶ ended, with the site's verdict
 *                pending ──an operator cancels, or the mesh's leader sees the expiry──▶ ended
 *   site's log   one entry changes the VM and notes the id, or notes a refusal. Every later entry with that id is refused
 *
 * Invariant: a command changes its VM at most once, only if the VM is as the operator saw it, and never after a cancel.
 */
import { hash } from 'node:crypto'
import { name, peerId, siteId, ulid } from '../../protocols/ids.ts'
import { QUEUED_KEPT, QUEUED_LENGTH_MAX, QUEUED_MAX, QUEUED_TEXT_MAX } from '../../protocols/limits.ts'
import { boolean, integer, list, type Of, optional, record, text } from '../../protocols/shape.ts'

const wallMs = integer(0, 2 ** 48)
/** A VM's version from `versionOf`. For a VM that a queued command will create, it is the id of that command. */
const version = text(26)

/** The failure of a queued command, as its job shows it. */
export const fault = record({ code: text(64), error: text(QUEUED_TEXT_MAX, 0) })
export type Fault = Of<typeof fault>

export const queuedFields = {
  id: ulid,
  site: siteId,
  vm: name,
  project: name,
  method: text(32),
  by: peerId,
  expiresMs: wallMs,
  /** The parameters of `queue.add` as JSON. The site executes these, not the fields above. Empty once the command has ended. */
  order: text(QUEUED_LENGTH_MAX, 0),
}
export const endFields = { atMs: wallMs, fault: optional(fault) }
const queued = record({ ...queuedFields, isTaken: boolean, end: optional(record(endFields)) })
export type Queued = Of<typeof queued>
/** The mesh's queued commands. The commands that have not ended are in the order in which they are carried out. */
export const queue = list(queued, QUEUED_MAX + QUEUED_KEPT)

export const openIn = (mesh: { readonly queue?: readonly Queued[] | undefined }): Queued[] =>
  (mesh.queue ?? []).filter(({ end }) => end === undefined)

/**
 * The field by which a site's command refers to the queued command that it carries out, with the VM's version that the
 * operator saw.
 */
export const ticket = record({ id: ulid, seen: version })
export type Ticket = Of<typeof ticket>

const verdict = record({
  id: ulid,
  change: optional(record({ from: version, to: version })),
  fault: optional(fault),
})
export type Verdict = Of<typeof verdict>
/**
 * A site's results of queued commands. `kept` has the newest last. `forgotten` is the highest id that was dropped from
 * `kept`; the site refuses commands with that id or a lower id.
 */
export const verdicts = record({ kept: list(verdict, QUEUED_KEPT), forgotten: optional(ulid) })

type Site = { readonly verdicts?: Of<typeof verdicts> | undefined }
type Vm = { readonly id: string; readonly spec: string; readonly wanted: string; readonly deleting: boolean }

export const verdictOn = (site: Site, id: string): Verdict | undefined =>
  site.verdicts?.kept.find((each) => each.id === id)

/**
 * Returns a hash of the VM's record, which a move to another host does not change. The state machine uses it, so never
 * change this function.
 */
export const versionOf = ({ deleting, id, spec, wanted }: Vm): string =>
  hash('sha256', JSON.stringify([id, spec, wanted, deleting])).slice(0, 16)

/** Whether only queued commands have changed the VM since it had the version `seen`. */
export function isAsSeen(site: Site, vm: Vm, seen: string): boolean {
  let earlier = versionOf(vm)
  for (const { change } of (site.verdicts?.kept ?? []).toReversed())
    if (earlier !== seen && change?.to === earlier) earlier = change.from
  return earlier === seen
}
