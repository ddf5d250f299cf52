/** What is kept of a mesh after a failure, since closing it deletes its folder. */
import { cpSync, mkdtempSync, readdirSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Mesh } from '../e2e/support.ts'

/** Copies the logs of peers and guests, and the small files of the machines. @returns The folder of the copy. */
export function keepLogs(mesh: Mesh): string {
  const folder = mkdtempSync(join(tmpdir(), 'godwit-faults-'))
  const isSmall = (path: string): boolean =>
    !/chunks|manifests|store|raft|disks|\/system\b|\.(sock|systemd|raw|deb|partial)$/.test(
      path.slice(mesh.folder.length),
    )
  for (const name of readdirSync(mesh.folder))
    try {
      cpSync(join(mesh.folder, name), join(folder, name), { recursive: true, filter: isSmall })
    } catch (error) {
      // A host's disk may be what has failed. The other logs, and the caller's report of the failure, are still needed.
      process.stderr.write(`${name} could not be kept: ${String(error)}\n`)
    }
  return folder
}
