/** Real peers of two sites send a job and a rollout to a collector on loopback. */
import { appendFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { Mesh, must, until } from '../e2e/support.ts'
import { buildGuestImage } from '../guest/guest.ts'
import { openCollector } from '../lab/collector.ts'

const FLEET = `fleet: till
sites: [harbour, hill]
vm: { memory: 32MiB, disks: [{ image: guest, replace: true }] }
update: { bake: 0s }
`

test('a rollout at two sites is one trace, and a restart does not send it again', async (t) => {
  t.timeout(600_000)
  const mesh = new Mesh()
  const collector = await openCollector()
  t.teardown(() => mesh.close().finally(collector.close))
  const quay = await mesh.peer('quay', 'harbour', { driver: 'tcg' })
  const mast = await mesh.peer('mast', 'hill', { driver: 'tcg' })
  for (const { config } of mesh.peers)
    appendFileSync(config, `traces: { endpoint: '${collector.url}', headers: [key=hidden-word] }\n`)
  await mesh.form(quay, mast)
  t.notRegex(must(await mesh.godwit(quay, ['config', 'show'])).out, /hidden-word/)
  const image = join(mesh.folder, 'guest.raw')
  const file = join(mesh.folder, 'till.yaml')
  await buildGuestImage(image, { bytes: 8 * 2 ** 20, randomBytes: 0, seed: 1 })
  writeFileSync(file, FLEET)
  must(await mesh.godwit(mast, ['image', 'import', 'guest', image]))
  must(await mesh.godwit(mast, ['apply', '-f', file, '--wait']))
  const named = (wanted: string) => collector.spans.filter(({ name }) => name === wanted)
  await until('the rollout', () => named('rollout till').length > 0)
  await mesh.end(quay, 'SIGTERM')
  await mesh.up(quay)
  for (const peer of mesh.peers) await mesh.end(peer, 'SIGTERM')

  const names = ['rollout till', 'wave 1', 'wave 2', 'site current']
  t.deepEqual(
    [...names, 'job image-import'].map((name) => named(name).length),
    [1, 1, 1, 2, 1],
  )
  t.is(new Set(names.flatMap(named).map(({ traceId }) => traceId)).size, 1)
})
