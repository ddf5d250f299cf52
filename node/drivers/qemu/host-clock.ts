/** Finds out whether this host considers its clock synchronised. */
import { outputOf } from '../../../storage/files/workers/subprocess.ts'

/** The timeout for timedatectl, which has to start a service before it answers. */
const ASK_MS = 10_000

/**
 * Returns whether the clock is synchronised, according to the kernel flag that every NTP client sets. Returns undefined
 * without systemd, and in most containers.
 */
export async function clockState(): Promise<boolean | undefined> {
  const answer = await outputOf(['timedatectl', 'show', '--value', '-p', 'NTPSynchronized'], ASK_MS)
  return { yes: true, no: false }[answer]
}
