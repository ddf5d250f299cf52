/** The `--volume` flag, shared by `vm create`, `vm set` and `run`. */
import type { OptionRow } from '../../command.ts'
import { usage } from '../../failures.ts'

export const VOLUME_FLAG: OptionRow = {
  flags: '--volume <volume>',
  summary: 'attach a volume, which is made if it is new: NAME for a VM, NAME:/PATH[:ro] for a container',
  repeat: true,
}

/** Parses `NAME[:PATH][:ro]` into a disk of a spec. The peer checks the name and the path. */
export function volumeOf(text: string): { volume: string; mount?: string; readOnly?: true } {
  if (/^[/.~]/.test(text))
    usage(
      `--volume ${text}: a folder of the host would not move with its container; write NAME:/PATH, or use --folder`,
    )
  const [, volume, mount, mode] = /^([^:]+)(?::(\/[^:]*))?(?::(ro|rw))?$/.exec(text) ?? []
  if (volume === undefined) return usage(`--volume ${text}: write NAME, NAME:/PATH or NAME:/PATH:ro`)
  return { volume, ...(mount !== undefined && { mount }), ...(mode === 'ro' && { readOnly: true }) }
}
