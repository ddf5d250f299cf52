/** Pools on Linux's own NFS server and client. `npm run faults -- disks --nfs` runs guests there. It needs root on x86-64. */
import { join } from 'node:path'
import ava from 'ava'
import { runWithNfs } from '../../lab/user-mode-host.ts'

const test = process.getuid?.() === 0 && process.arch === 'x64' ? ava : ava.skip

test('the cases of nas-cases.ts pass on a host with NFS', async (t) => {
  t.timeout(30 * 60_000)
  t.is(await runWithNfs([process.execPath, join(import.meta.dirname, 'nas-cases.ts')], ['GODWIT_LONG=1']), 0)
})
