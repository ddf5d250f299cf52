/** Lets the peers of a drill run from the Debian package. */
import { execFileSync } from 'node:child_process'
import { join } from 'node:path'
import { makeDebianPackage } from '../../node/packaging/debian.ts'
import type { Mesh } from '../e2e/support.ts'

/** Builds the package, and unpacks it into the mesh's folder. Call it before the peers start. */
export function usePackage({ folder, peers }: Mesh): void {
  execFileSync('dpkg', ['--extract', makeDebianPackage('x64', folder, ['-Znone']), join(folder, 'package')])
  const installed = join(folder, 'package/usr/lib/godwit')
  for (const peer of peers)
    Object.assign(peer, { launcher: join(installed, 'node/godwit.js'), node: join(installed, 'bin/node') })
}
