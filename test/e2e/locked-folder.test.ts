/** A real peer whose data folder is not there yet. test/drills/disks/encryption.test.ts has the same with LUKS and systemd. */
import {
  appendFileSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { logOf, Mesh, must, type Peer, until } from './support.ts'

const ABSENT = /is locked or not mounted/
const mesh = new Mesh()
let box: Peer
let token = ''

const type = (line: string) => mesh.godwit(box, line.split(' '))
const waits = (): number => readFileSync(logOf(box), 'utf8').split('waits for its data folder').length - 1

async function lock(): Promise<void> {
  await mesh.end(box, 'SIGTERM')
  renameSync(box.folder, `${box.folder}.locked`)
  mkdirSync(box.folder)
}

test.before('a box has a valid token in its folder for the first boot', async () => {
  box = await mesh.peer('box', 'shop')
  token = join(mesh.folder, 'token')
  appendFileSync(box.config, `joinDir: ${mesh.folder}\n`)
  await mesh.form(box)
  writeFileSync(token, must(await type('token create --site shop --trusted -q')).out)
})
test.after.always(() => mesh.close())

test.serial('the peer waits, commands say why, and it goes on when the folder appears', async (t) => {
  await lock()
  mesh.launch(box)
  await until('the peer to wait', () => waits() === 1)
  for (const [line, code] of [
    ['status', 6],
    ['doctor', 1],
    ['init --site shop', 2],
    [`join --token-file ${token}`, 2],
  ] as const) {
    const ran = await type(line)
    t.regex(ran.out + ran.err, ABSENT, line)
    t.is(ran.code, code, line)
  }
  t.deepEqual(readdirSync(box.folder), [])
  renameSync(`${box.folder}.locked`, box.folder)
  await until('the peer to answer', async () => (await mesh.try(box, 'status')).ok)
  t.like(await mesh.try(box, 'status'), { value: { peer: 'box', folder: { state: 'bound' } } })
  t.is(waits(), 1)
})

test.serial(
  'a waiting peer stops when told, and the advice for a lost folder leads to a new mesh',
  async (t) => {
    await lock()
    mesh.launch(box)
    await until('the peer to wait', () => waits() === 2)
    const { process } = box
    await mesh.end(box, 'SIGTERM')
    t.is(process?.exitCode, 0)
    const [, mark = ''] = /for good: rm (\S+)/.exec((await type('init --site shop')).err) ?? []
    rmSync(mark)
    t.is((await type('init --site shop')).code, 0)
  },
)
