/** Backups of a real guest that counts on its disk, to a folder and to a real S3 server, and a drill of a Debian server; by the command line. */
import '../../own-network.ts'
import { once } from 'node:events'
import {
  cpSync,
  globSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  statSync,
  writeFileSync,
} from 'node:fs'
import { createServer, request } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { macOf } from '../../../node/vm/mac.ts'
import type { BackupView } from '../../../node/rpc/operations/backups.ts'
import type { JobView, StatusView } from '../../../node/rpc/views.ts'
import type { VmSpec } from '../../../node/vm/spec/spec.ts'
import { counted, createGuest, importGuest, newest, printed } from '../../e2e/guests.ts'
import { itemOf, Mesh, must, type Peer, type Ran, until } from '../../e2e/support.ts'
import { serverImage } from '../../guest/server-image.ts'
import { startS3 } from '../../lab/s3-server.ts'

const mesh = new Mesh()
test.after.always(() => mesh.close())

const typed = (peer: Peer, line: string, env: Record<string, string> = {}): Promise<Ran> =>
  mesh.godwit(peer, line.split(' '), { env, limitMs: 180_000 })
const result = async (peer: Peer, line: string, env = {}): Promise<Record<string, string>> =>
  itemOf<JobView>(must(await typed(peer, `${line} --json`, env))).result
const listed = async (peer: Peer, path: string): Promise<BackupView[]> =>
  (await mesh.ask<{ backups: BackupView[] }>(peer, 'backup.list', { path })).backups
const boots = (peer: Peer, vm: string): number[] =>
  printed(peer, vm).flatMap(({ count, kind }) => (kind === 'boot' ? [count] : []))
const problems = async (peer: Peer): Promise<string> =>
  JSON.stringify(
    (await mesh.ask<StatusView>(peer, 'status')).problems.filter(({ kind }) => /backup|drill/.test(kind)),
  )
const keyIn = ({ err }: Ran): string => /godwit-key-\S+/.exec(err)?.[0] ?? ''

/** Stands before the server, and answers 403 to each write for which `refuses` holds. @returns its URL. */
async function gateTo(
  t: ExecutionContext,
  endpoint: string,
  refuses: (path: string) => boolean,
): Promise<string> {
  const gate = createServer((asked, answer) => {
    const { headers, method, url = '' } = asked
    if (method === 'PUT' && refuses(url))
      return void asked.resume().on('end', () => answer.writeHead(403).end())
    const passed = request(endpoint + url, { headers, method }, (got) =>
      got.pipe(answer.writeHead(got.statusCode ?? 500, got.headers)),
    )
    asked.pipe(passed.on('error', () => answer.destroy()))
  })
  await once(gate.listen(0, '127.0.0.1'), 'listening')
  t.teardown(() => gate.close().closeAllConnections())
  return `http://127.0.0.1:${(gate.address() as AddressInfo).port}`
}

test.serial(
  'a guest is backed up by a schedule through a move and a kill, and comes back in a new mesh',
  async (t) => {
    t.timeout(1_200_000)
    const s3 = await startS3(join(mesh.folder, 's3'), 'acme')
    t.teardown(() => s3.close())
    const { accessKeyId, endpoint, secretAccessKey } = s3.login
    let closed: string | undefined
    const env = {
      AWS_ENDPOINT_URL_S3: await gateTo(t, endpoint, (path) => path.includes(`/${closed}/`)),
      AWS_ACCESS_KEY_ID: accessKeyId,
      AWS_SECRET_ACCESS_KEY: secretAccessKey,
    }
    const usb = join(mesh.folder, 'usb')
    const bucket = 's3://acme/vms'
    const crane = await mesh.peer('crane', 'harbour', { driver: 'tcg' })
    const heron = await mesh.peer('heron', 'hill', { driver: 'tcg' })
    await mesh.form(crane, heron)
    await importGuest(mesh, crane, 'guest')
    const { id } = await createGuest(mesh, crane, 'web', 'guest')
    must(await typed(crane, 'vm set web --nic user'))

    // Once, at the VM's host and at a peer of another site.
    await counted(crane, id, 5)
    const least = newest(crane, id)
    const first = must(await typed(crane, `vm backup web --to ${usb} -q`))
    const most = newest(crane, id) + 1
    t.log(first.err, first.out)
    const refused = await typed(heron, `vm backup web --to ${bucket}`, {
      ...env,
      AWS_SECRET_ACCESS_KEY: 'wrong',
    })
    t.regex(refused.err, /answers 403/)
    t.regex((await typed(heron, 'vm backup web --to s3://none/vms', env)).err, /no bucket none/)
    const keys = [keyIn(first), keyIn(must(await typed(heron, `vm backup web --to ${bucket}`, env)))]
    const usbKey = join(mesh.folder, 'usb.key')
    const bucketKey = join(mesh.folder, 'bucket.key')
    writeFileSync(usbKey, `\uFEFF${keys[0]}\r\n`, 'utf16le')
    writeFileSync(bucketKey, keys[1] ?? '')
    t.is(keyIn(must(await typed(heron, `vm backup web --to ${bucket}`))), '')
    // The bucket refuses at each step of a third.
    for (closed of ['locks', 'packs', 'index', 'points']) {
      await counted(crane, id, newest(crane, id) + 2)
      t.regex((await typed(heron, `vm backup web --to ${bucket}`)).err, /answers 403/, closed)
      t.is((await result(heron, `backup verify ${bucket}`))['backups'], '2')
    }
    closed = undefined
    const [oldest] = await listed(heron, bucket)
    t.is((await result(heron, `backup prune ${bucket} harbour/web --point ${oldest?.id} --yes`))['left'], '1')
    // The refused backups stay a problem until one succeeds.
    await until('the refusal to be a problem', async () => /answers 403/.test(await problems(crane)))
    must(await typed(heron, `vm backup web --to ${bucket}`))

    // In place.
    await counted(crane, id, most + 20)
    t.log(must(await typed(crane, `backup restore ${usb} web --yes`)).out)
    await until('the guest to boot', () => boots(crane, id).length === 2)
    t.true(least <= (boots(crane, id)[1] ?? -1) && (boots(crane, id)[1] ?? -1) <= most)

    // A schedule, and a disk that is pulled out.
    t.log(must(await typed(crane, `vm backup web --to ${usb} --every 10s --keep 1h --drill 1d`)).out)
    const drills = async (): Promise<JobView[]> =>
      (await mesh.ask<JobView[]>(crane, 'job.list')).filter(({ kind }) => kind === 'drill')
    await until('a drill to end', async () => (await drills()).some(({ state }) => state !== 'running'))
    t.deepEqual(
      (await drills()).map(({ error, state }) => [state, error]),
      [['done', '']],
    )
    t.notRegex(must(await typed(crane, 'vm list')).out, /drill/)
    renameSync(usb, `${usb}-out`)
    mkdirSync(usb)
    await until('a problem at another site', async () => /disk/.test(await problems(heron)))
    t.log((await typed(heron, 'status')).out)
    t.deepEqual(readdirSync(usb), [])
    const pulled = `backup verify ${usb}-out --key-file ${usbKey}`
    t.true(Number((await result(heron, pulled))['backups']) >= 2)
    renameSync(`${usb}-out`, usb)
    await until('no problem', async () => (await problems(crane)) === '[]')

    // The VM moves to another site, and the peer with the disk is killed in a drill.
    must(await typed(crane, 'vm move web --to hill --mode cold'))
    must(await typed(crane, `backup drill ${usb} web --check true --detach`))
    await until('the VM of the drill', async () => /drill/.test((await typed(crane, 'vm list')).out))
    await mesh.kill(crane)
    await mesh.up(crane)
    await until('it to be deleted', async () => (await drills()).every(({ state }) => state !== 'running'))
    t.notRegex(must(await typed(crane, 'vm list')).out, /drill/)
    const moved = new Date().toISOString()
    const count = newest(heron, id)
    await until('a backup after the move', async () =>
      (await listed(crane, usb)).some(({ at }) => at > moved),
    )
    t.log(must(await typed(crane, `backup list ${usb}`)).out)
    for (const peer of [crane, heron]) await mesh.end(peer, 'SIGTERM')

    for (const file of globSync(join(mesh.folder, '{crane,heron}{.log,/**}')))
      if (!file.includes('backup-places') && statSync(file).isFile() && statSync(file).size < 2 ** 26)
        for (const secret of [...keys, secretAccessKey]) t.false(readFileSync(file).includes(secret), file)

    // A new mesh has a copy of the folder, the bucket, and their keys.
    const stork = await mesh.peer('stork', 'valley', { driver: 'tcg' })
    await mesh.form(stork)
    const copy = join(mesh.folder, 'copy')
    cpSync(usb, copy, { recursive: true })
    t.is((await typed(stork, `backup restore ${copy} web`)).code, 3)
    t.is((await typed(stork, `backup restore ${copy} web --key-file ${bucketKey}`)).code, 3)
    const back = await result(stork, `backup restore ${copy} web --key-file ${usbKey}`)
    t.regex(back['without'] ?? '', /its backups to .* via harbour\/crane/)
    await counted(stork, back['id'] ?? '', 1)
    t.true((boots(stork, back['id'] ?? '')[0] ?? -1) >= count)
    t.is(
      (await mesh.ask<{ spec: VmSpec }>(stork, 'vm.show', { name: 'web' })).spec.nics[0]?.mac,
      macOf(id, 0),
    )
    const old = await result(stork, `backup restore ${bucket} web --as old --key-file ${bucketKey}`, env)
    await counted(stork, old['id'] ?? '', 1)
    t.true((boots(stork, old['id'] ?? '')[0] ?? -1) >= least)

    const [pack = ''] = globSync(join(copy, 'packs/*/*'))
    writeFileSync(pack, readFileSync(pack).fill(0, 200))
    t.regex((await typed(stork, `backup verify ${copy}`)).err, /cannot be restored/)
    const [record = ''] = globSync(join(usb, 'points/*/*'))
    writeFileSync(record, '?')
    t.regex((await typed(stork, `backup prune ${usb} --key-file ${usbKey}`)).err, /no space is freed/)
    t.log(must(await typed(stork, `backup prune ${usb} web --point ${record.slice(-26)} --yes`)).out)
  },
)

test.serial(
  "a schedule's drill boots the backup of a Debian server, runs its check, and reports",
  async (t) => {
    const slowMs = 15 * 60_000
    t.timeout(4 * slowMs)
    const ibis = await mesh.peer('ibis', 'marsh', { driver: 'tcg', memoryMiB: 2048 })
    await mesh.form(ibis)
    for (const line of [
      `image import debian-12 ${await serverImage()}`,
      'vm create db --image debian-12 --memory 512MiB --no-start',
    ])
      must(await mesh.godwit(ibis, line.split(' '), { limitMs: slowMs }))
    const place = join(mesh.folder, 'servers')
    must(await typed(ibis, `vm backup db --to ${place} --every 1d --drill 1w --check pg_isready`))
    const drill = async (): Promise<JobView | undefined> =>
      (await mesh.ask<JobView[]>(ibis, 'job.list')).find(
        ({ kind, state }) => kind === 'drill' && state !== 'running',
      )
    await until('the drill to end', async () => (await drill()) !== undefined, slowMs)
    const { error, result: report } = (await drill()) as JobView
    t.deepEqual([error, report['passed']], ['', 'its check'])
    const [backup] = await listed(ibis, place)
    t.regex(
      must(await typed(ibis, 'events')).out,
      new RegExp(`the drill of backup ${backup?.id} of db .* has passed`),
    )
    t.notRegex(must(await typed(ibis, 'vm list')).out, /drill/)
    t.is(await problems(ibis), '[]')
  },
)
