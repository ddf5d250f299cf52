/** Whether this host's clock is right, as far as the host knows. */
import { outputOf } from '../../../storage/files/workers/subprocess.ts'

/** timedatectl starts a service for its answer. */
const ASK_MS = 10_000

/** Whether it is synchronised, by the kernel's flag, which every NTP client sets. Undefined without systemd, and in most containers. */
export async function clockState(): Promise<boolean | undefined> {
  const answer = await outputOf(['timedatectl', 'show', '--value', '-p', 'NTPSynchronized'], ASK_MS)
  return { yes: true, no: false }[answer]
}
