/** Whether this host's clock is right, as far as the host knows. */
import { execFile } from 'node:child_process'

/** timedatectl starts a service for its answer. */
const ASK_MS = 10_000

/** Whether it is synchronised, by the kernel's flag, which every NTP client sets. Undefined without systemd, and in most containers. */
export const clockState = (): Promise<boolean | undefined> =>
  new Promise((resolve) => {
    execFile('timedatectl', ['show', '--value', '-p', 'NTPSynchronized'], { timeout: ASK_MS }, (_, text) =>
      resolve({ yes: true, no: false }[text.trim()]),
    )
  })
