/** The first value of each line of /proc/PID/status. */
import { readFileSync } from 'node:fs'

export const statusOf = (pid: number): Record<string, string> =>
  Object.fromEntries(
    Array.from(
      readFileSync(`/proc/${pid}/status`, 'utf8').matchAll(/^(\w+):\s*(\S*)/gm),
      ([, key = '', value = '']) => [key, value],
    ),
  )
