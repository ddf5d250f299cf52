/** What is missing or cut short never passes for empty, in the places of backups and in the chunk store. */
import { once } from 'node:events'
import { renameSync, rmSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import test from 'ava'
import { must } from '../../../protocols/outcome.ts'
import { bucketObjects } from '../../../storage/backup/bucket.ts'
import { folderObjects } from '../../../storage/backup/folder.ts'
import { lockToSweep } from '../../../storage/backup/locks.ts'
import { createRepository, openRepository } from '../../../storage/backup/repository.ts'
import { sweep } from '../../../storage/backup/sweep.ts'
import { openManifestStore } from '../../../storage/files/manifests/manifest-store.ts'
import { toPromise } from '../../../storage/images/answer-promise.ts'
import { markChunks } from '../../../storage/images/mark.ts'
import { CRANE, saved, whole } from './repositories.ts'
import { newHost, pointOf, TASK } from './support.ts'

const page = (isTruncated: boolean, rows = ''): string =>
  `<ListBucketResult><IsTruncated>${isTruncated}</IsTruncated>${rows}</ListBucketResult>`

test('a bucket is asked again after an incomplete list, and only its own 404 means that an object is absent', async (t) => {
  const row =
    '<Contents><Key>points/a</Key><LastModified>2026-01-01T00:00:00Z</LastModified><Size>1</Size></Contents>'
  const answers: [number, string][] = [
    [200, page(false, row).slice(0, 60)],
    [200, page(true)],
    [200, page(false, row)],
    [404, '404 page not found'],
    [404, '<Error><Code>NoSuchKey</Code></Error>'],
  ]
  const server = createServer((_, response) => {
    const [status, body] = answers.shift() ?? [400, '']
    response.writeHead(status, { connection: 'close' }).end(body)
  }).listen(0, '127.0.0.1')
  t.teardown(() => void server.close())
  await once(server, 'listening')
  const endpoint = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
  const objects = bucketObjects('s3://bucket', { endpoint, accessKeyId: 'a', secretAccessKey: 'b' })
  t.like(await objects.list('points/'), [{ name: 'points/a' }])
  await t.throwsAsync(objects.get('points/a'), { message: /answers 404/ })
  t.is(await objects.get('points/a'), undefined)
})

test('a folder without its records is not swept, and its lock needs no room', async (t) => {
  const host = await newHost(t)
  const objects = folderObjects(join(host.folder, 'usb'))
  await createRepository(objects, undefined)
  const repository = await openRepository(objects, undefined)
  await saved(repository, host, await pointOf(host, ['a']))
  const records = join(objects.place, 'points')
  const away = join(host.folder, 'away')
  renameSync(records, away)
  await t.throwsAsync(sweep(repository, CRANE, TASK), { message: /points\/ is missing/ })
  renameSync(away, records)
  t.deepEqual(await whole(repository), [1])
  const lock = await lockToSweep(objects, CRANE)
  t.like(await objects.list('locks/'), [{ bytes: 0 }])
  await lock?.release()
})

test('no chunk is collected while the folder of manifests is missing', async (t) => {
  const { folder } = await newHost(t)
  const mark = async (): Promise<unknown> => {
    const manifests = must(await openManifestStore(join(folder, 'manifests'), join(folder, 'chunks')))
    return toPromise((done) => markChunks(manifests, done))
  }
  await mark()
  await t.notThrowsAsync(mark)
  rmSync(join(folder, 'manifests'), { recursive: true })
  await t.throwsAsync(mark, { message: /no chunk is deleted/ })
  rmSync(join(folder, 'chunks', 'paired'))
  await t.notThrowsAsync(mark)
})
