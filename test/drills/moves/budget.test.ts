/** A monthly budget with real peers and their real counts. Site hill has the budget. */
import { appendFileSync, existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import type { JobView } from '../../../node/rpc/views.ts'
import { Mesh, must, type Peer, until } from '../../e2e/support.ts'
import { noise } from '../../noise.ts'

const mesh = new Mesh()
let crane: Peer
let mast: Peer

const file = (name: string): string => join(mesh.folder, name)
const type = async (peer: Peer, line: string): Promise<string> => {
  const ran = await mesh.godwit(peer, line.split(' '))
  must(ran)
  return ran.out + ran.err
}
const newestJob = async (peer: Peer): Promise<JobView | undefined> =>
  (await mesh.ask<JobView[]>(peer, 'job.list'))[0]
const waits = (peer: Peer): Promise<unknown> =>
  until('the job to wait', async () => (await newestJob(peer))?.waitsForBudget === 'hill')

async function makeImage(peer: Peer, name: string, mib: number): Promise<void> {
  writeFileSync(file('image.raw'), noise(mib * 1024 ** 2, name))
  await type(peer, `image import ${name} ${file('image.raw')} --format raw`)
}

test.before(async () => {
  crane = await mesh.peer('crane', 'harbour')
  mast = await mesh.peer('mast', 'hill')
  appendFileSync(mast.config, `monthlyBudget: 10 MB\nalerts: { command: [tee, -a, ${file('alerts')}] }\n`)
  await mesh.form(crane, mast)
  await until('the budget to be known', async () =>
    (await type(crane, 'site list')).includes('10 MB a month'),
  )
})
test.after.always(() => mesh.close())

test.serial('a pull pauses at the budget, and ends when an operator at another site insists', async (t) => {
  await makeImage(crane, 'big', 32)
  const pulled = type(mast, 'image pull harbour/big --bwlimit 20Mbit')
  await waits(mast)
  const { wireBytes = 0 } = (await newestJob(mast)) ?? {}
  t.true(wireBytes > 2e6 && wireBytes < 12e6, `${wireBytes}`)
  t.regex(await type(crane, 'status'), /hill has used up its monthly budget of 10 MB/)
  t.regex(await type(crane, 'site overdraw hill'), /exceed its budget for 1h/)
  t.regex(await pulled, /big waits: monthly budget used up; to go on: godwit site overdraw hill/)
  await type(mast, 'site overdraw hill --undo')
})

test.serial('torrents wait in both directions', async (t) => {
  const address = async (peer: Peer): Promise<string> =>
    /127\.0\.0\.1:[1-9]\d*/.exec(await type(peer, `image show ${peer.name} -o json`))?.[0] ?? ''
  for (const peer of [crane, mast]) {
    await makeImage(peer, peer.name, 2)
    await type(
      peer,
      `image publish ${peer.name} --torrent ${file(`${peer.name}.torrent`)} --listen 127.0.0.1:0`,
    )
  }
  await until('mast to stop serving', async () => (await address(mast)) === '')
  const imported = type(mast, `image import copy ${file('crane.torrent')} --peer ${await address(crane)}`)
  await waits(mast)
  await type(mast, 'site overdraw hill --for 10m')
  await t.notThrowsAsync(imported)
  await until('mast to serve again', async () => (await address(mast)) !== '')
  await type(mast, 'site overdraw hill --undo')
})

test.serial('an alert comes, and a pull from the site goes on with a larger budget', async (t) => {
  await type(crane, 'image pull hill/mast --detach')
  await waits(crane)
  await until(
    'the alert',
    async () => existsSync(file('alerts')) && readFileSync(file('alerts'), 'utf8').includes('budget-spent'),
  )
  await mesh.end(mast, 'SIGTERM')
  writeFileSync(mast.config, readFileSync(mast.config, 'utf8').replace('10 MB', '1GB'))
  await mesh.up(mast)
  await until('the pull to end', async () => (await newestJob(crane))?.state !== 'running')
  t.like(await newestJob(crane), { state: 'done' })
})
