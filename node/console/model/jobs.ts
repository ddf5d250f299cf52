/** Tells the jobs that have yet to end from those that have ended. */
import type { JobView } from '../../rpc/views.ts'

export const isUnfinished = ({ state }: JobView): boolean => state === 'running' || state === 'pending'
