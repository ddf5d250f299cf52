/** Derives the types of marks from their shape on the wire. The texts that vm-marks.ts imports need them too. */
import type { Cause } from '../../protocols/causes.ts'
import type { SentMarks } from '../../protocols/telemetry/messages.ts'

/** Makes a type of the wire read-only, and lets an optional field be set to undefined. */
type Settable<T> = T extends Cause
  ? T
  : { readonly [K in keyof T]: Settable<T[K]> | (object extends Pick<T, K> ? undefined : never) }

export type VmMarks = Settable<SentMarks>
export type MarkName = keyof VmMarks
export type Mark<N extends MarkName> = NonNullable<VmMarks[N]>

export type CopyMark = Mark<'copy'>
export type SiteFailoverMark = Mark<'siteFailover'>
export type IncompleteMark = Mark<'incomplete'>
/** The newest recovery point of a VM that a peer has confirmed to hold, or to have written into a repository. */
export type ConfirmedCopy = Mark<'copies'>[number]
