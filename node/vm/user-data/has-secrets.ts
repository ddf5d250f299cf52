/** Tells the workloads whose backups need encryption from the others. */
import { isContainer, type Run } from '../runtimes.ts'
import { splitSealed } from './sealed-user-data.ts'

/** Whether stored user data has sealed secrets, or is a container's, whose user data is its secret variables. */
export const hasSecrets = (spec: Run, userData: string): boolean =>
  isContainer(spec) ? userData.trim() !== '' : splitSealed(userData).envelopes.length > 0
