/** Signers beside a released peer. `npm run test:upgrade`. It needs root. */
import { appendFileSync } from 'node:fs'
import { join } from 'node:path'
import { until } from '../e2e/support.ts'
import { openSites } from '../lab/sites.ts'
import { longSerial } from '../tier.ts'
import { launcherOf, SECOND } from './released.ts'

longSerial('an older peer is told why it is refused, and a newer one signs', async (t) => {
  t.timeout(600_000)
  const sites = await openSites({ forms: false })
  t.teardown(() => sites.close())
  const { mesh } = sites
  const old = Object.assign(sites.peer('tower'), { launcher: launcherOf(SECOND) })
  const key = join(mesh.folder, 'key')
  appendFileSync(
    sites.peer('quay').config,
    `signers: ${(await sites.godwit('mast', `signer create ${key}`)).out}`,
  )
  await mesh.form(...mesh.peers)
  await sites.importImage('quay')
  await sites.godwit('quay', 'vm create web --image small --memory 128MiB --no-start')
  await until('the VM to be known', async () => (await sites.godwit('tower', 'vm list')).out.includes('web'))
  t.regex((await mesh.godwit(old, ['vm', 'start', 'web'])).err, /site harbour names signers/)
  const stop = `vm stop harbour/web --sign-with ${key}`.split(' ')
  // Each has joined at a third peer, and may not be connected to the other yet.
  await until(
    'a signed command',
    async () => (await mesh.godwit(sites.peer('mast'), stop)).code === 0,
    120_000,
  )
  t.regex((await sites.godwit('quay', 'status')).out, /only in part/)
})
