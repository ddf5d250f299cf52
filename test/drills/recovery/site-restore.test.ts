/** A site of real peers and guests is lost, and `site restore` brings it back on a blank host in the same LAN. */
import { globSync, readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { killGuests, must, until } from '../../e2e/support.ts'
import { openSites } from '../../lab/sites.ts'
import { longSerial } from '../../tier.ts'

const LIMIT_MS = 20 * 60_000

longSerial('a service answers at its old port, and a laptop connects with its unchanged file', async (t) => {
  t.timeout(LIMIT_MS)
  const sites = await openSites({ hosts: { town: [], harbour: ['quay', 'heron'], hill: [] }, forms: false })
  t.teardown(() => sites.close())
  const { mesh } = sites
  const quay = sites.peer('quay')
  const heron = sites.peer('heron')
  const address = sites.lab.address('harbour', 'quay')
  const nas = join(mesh.folder, 'nas')
  const sh = async (machine: string, line: string): Promise<string> =>
    must({ ...(await sites.machine(machine).sh(line)), error: undefined }).out.trim()
  const connects = async (to: string, port: number): Promise<boolean> =>
    (await sites.machine('harbour/client').sh(`timeout 3 bash -c ': </dev/tcp/${to}/${port}'`)).code === 0

  await mesh.form(quay)
  for (const line of [
    'network create cloud --subnet 10.77.0.0/16',
    'network rule default cloud deny',
    'network rule add cloud allow --from lan --to web --port 80',
    'network rule add cloud allow --from laptops --to web --port 7',
  ])
    await sites.godwit('quay', line)
  await sites.createGuest('quay', 'web', '--nic cloud --tag web')
  const web = await sites.addressOf('web')
  must(await sites.inGuest('web', 'echo coffee >/prices; sync'))
  await sites.godwit('quay', `site protect --backup ${nas}`)
  await until(
    'the backup',
    async () => /web/.test((await sites.godwit('quay', `backup list ${nas}`)).out),
    LIMIT_MS,
  )

  // These changes come after the only backup, so the host has to report them.
  const versions = (): string[] => globSync(join(nas, 'setups/*/{site,host-*}/*'))
  const known = versions().length
  await sites.godwit('quay', 'network publish cloud web:80 --port 8080')
  const { out: file } = await sites.godwit(
    'quay',
    `network join cloud anna --host quay --endpoint ${address}`,
  )
  const changedMs = Date.now()
  await sh(
    'harbour/client',
    `echo '${file.replace(/^DNS.*$/m, '')}' >/run/cloud.conf; wg-quick up /run/cloud.conf >/run/said 2>&1`,
  )
  const ways = () => Promise.all([connects(address, 8_080), connects(web, 7), connects(web, 80)])
  t.deepEqual(await ways(), [true, true, false])
  const isSaved = (): boolean =>
    versions().filter((path) => statSync(path).mtimeMs >= changedMs - 2_000).length >= 2
  await until('the set-up', () => versions().length > known && isSaved(), 60_000)

  await mesh.kill(quay)
  await killGuests(quay)
  const [, prefix] = new RegExp(`${address}(/\\d+)`).exec(await sh('quay', 'ip -4 address')) ?? []
  const deviceOf = (host: string) => sh(host, "ip -4 route show default | grep -o 'dev [^ ]*'")
  await sh('heron', `ip address add ${address}${prefix} ${await deviceOf('heron')}`)
  await sh('quay', `ip link set ${await deviceOf('quay')} down`)
  await sh('harbour/client', 'ip neighbour flush all')

  await mesh.form(heron)
  const [key = ''] = globSync(join(mesh.folder, 'config/godwit/owner-*.key'))
  const inFolder = { ...heron, prefix: [...heron.prefix, 'env', '-C', mesh.folder] }
  const { err, out } = must(
    await mesh.godwit(inFolder, ['site', 'restore', nas, '--key-file', key], { limitMs: LIMIT_MS }),
  )
  t.log(out + err)
  await until('the old ways in', async () => (await ways()).slice(0, 2).every(Boolean), 180_000)
  t.deepEqual(await ways(), [true, true, false])
  t.is((await sites.inGuest('web', 'cat /prices', 'heron')).out, 'coffee\n')
  const config = join(mesh.folder, 'quay.restored.yaml')
  t.is(readFileSync(config, 'utf8'), readFileSync(quay.config, 'utf8'))
  t.deepEqual(
    [key, config].map((path) => statSync(path).mode & 0o777),
    [0o600, 0o600],
  )
})
