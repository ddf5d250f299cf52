/**
 * Lets hypervisors of this process act as different hosts. A host refuses to run a VM that another QEMU process of it runs already, which
 * it finds by the program's name; so here the installed QEMU runs under another name.
 */
import { execFileSync } from 'node:child_process'
import { mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'

export function separateHosts(): void {
  const program = 'qemu-system-x86_64'
  const installed = execFileSync('sh', ['-c', `command -v ${program}`], { encoding: 'utf8' }).trim()
  const folder = mkdtempSync(join(tmpdir(), 'godwit-hosts-'))
  process.on('exit', () => rmSync(folder, { recursive: true, force: true }))
  symlinkSync(installed, join(folder, 'qemu-of-a-host'))
  writeFileSync(join(folder, program), `#!/bin/sh\nexec ${folder}/qemu-of-a-host "$@"\n`, { mode: 0o755 })
  process.env['PATH'] = `${folder}:${process.env['PATH'] ?? ''}`
}
