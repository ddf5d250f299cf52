/** Defines the messages that the command and the peer show when the images of a new revision do not reach other peers. */
import type { Failure } from '../../../../protocols/errors.ts'
import type { Revision } from './revision.ts'

export const keepsNoCopy = (
  { fleet, number }: Revision,
  { peer, why }: { peer: string; why: string },
): string => `${peer} keeps no copy of revision ${number} of ${fleet}: ${why}`

export const copyTimeout = ({ fleet, number }: Revision, afterMs: number): Failure => ({
  code: 'TIMEOUT',
  what: `copying the images of revision ${number} of ${fleet}`,
  afterMs,
  cause: { code: 'copy-timeout' },
  next: 'it is not published; the same command goes on from what was copied',
})
