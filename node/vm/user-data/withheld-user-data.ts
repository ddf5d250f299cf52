/**
 * Keeps cloud-init user data out of replicated specs. It may hold passwords and keys, while a spec can be read by every
 * peer that has the site's log, by all peers of the mesh once the VM moves to another site, and through `vm show`. So
 * only the VM's host stores the user data (user-data-files.ts), and the spec has the text WITHHELD in its place.
 *
 *   vm create    site leader ── `user-data.keep` ──▶ host: syncs the file ──▶ the leader proposes `vm-create`
 *   vm move      destination ── `vm.user-data` ──▶ source; the destination syncs the file, then asks for the take
 *   VM deleted or moved away      the host deletes the file together with the grant
 *
 * A spec written by an older version still contains its user data. The VM's host stores the file, then proposes
 * `vm-withhold`.
 */
import type { VmSpec } from '../spec/spec.ts'

/**
 * The placeholder for withheld user data. It is a comment, so it is harmless to a guest that reads it. It is in
 * replicated state, so never change it.
 */
export const WITHHELD = '# withheld by godwit: see vm show --user-data'

export const withoutUserData = (spec: VmSpec): VmSpec =>
  spec.cloudInit === undefined ? spec : { ...spec, cloudInit: { ...spec.cloudInit, userData: WITHHELD } }

/** Returns the user data that the spec itself contains, or undefined if the spec has none or withholds it. */
export function userDataIn({ cloudInit }: VmSpec): string | undefined {
  return cloudInit === undefined || cloudInit.userData === WITHHELD ? undefined : cloudInit.userData
}

export const isWithheld = ({ cloudInit }: Pick<VmSpec, 'cloudInit'>): boolean =>
  cloudInit?.userData === WITHHELD

/**
 * Replaces the user data in a spec's JSON, for the state of a Raft group. Every peer and every version must get the
 * same bytes, so no schema is applied.
 */
export const withheldText = (text: string): string =>
  JSON.stringify(withoutUserData(JSON.parse(text) as VmSpec))
