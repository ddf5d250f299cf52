/** A Compose stack of nginx, PHP, cron and PostgreSQL with a shared folder serves the same files after each step. It needs root. */
import { execFileSync } from 'node:child_process'
import { chmodSync, mkdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { must, type Ran, until } from '../../e2e/support.ts'
import { keepLogs } from '../../faults/kept-logs.ts'
import { databaseImage, webImage } from '../../lab/container-images.ts'
import { useOwnGroups } from '../../lab/control-groups.ts'
import { openSites, type Sites } from '../../lab/sites.ts'

const TEST_MS = 900_000
const FILES = {
  'compose.yaml': `name: shop
x-web: &web { image: registry.example/web:1, mem_limit: 128m, cpus: 1 }
services:
  app:
    <<: *web
    command: php-fpm8.2 -F
    tmpfs: /run/php
    volumes: [./html:/var/www/html]
    depends_on: [main_db]
  web:
    <<: *web
    command: [nginx, -g, 'daemon off;']
    ports: [8080:80]
    volumes: [./html:/var/www/html:ro, ./sites:/etc/nginx/sites-enabled:ro, ./tls.key:/etc/tls.key:ro]
    healthcheck: { test: [CMD, busybox, wget, -qO-, 'http://web/logo.bin'], interval: 2s }
  cron:
    <<: *web
    command: cron -f
    volumes: [./html/reports:/reports, ./crontab:/etc/cron.d/report:ro]
  main_db:
    image: registry.example/postgres:1
    mem_limit: 256m
`,
  crontab: '* * * * * root cat /version >/reports/version.txt\n',
  'sites/shop': `server {
  root /var/www/html;
  location ~ \\.php$ { include fastcgi.conf; fastcgi_pass app:9000; }
}
`,
  'tls.key': '-----BEGIN PRIVATE KEY-----\n',
  'html/reports/.keep': '',
  'html/logo.bin': Buffer.alloc(3_000_000, 'a logo \0'),
  'html/sell.php': `<?php pg_connect('host=main_db user=postgres') or die;
pg_query('create table if not exists sales (n serial); insert into sales default values');
$count = pg_fetch_result(pg_query('select count(*) from sales'), 0);
file_put_contents("receipt-$count.txt", "sale $count"); echo $count;`,
}

let sites: Sites
let sold = 0
let site = 'town'
const file = (name: string): string => join(sites.mesh.folder, 'shop', name)
const tried = (line: string): Promise<Ran> =>
  sites.mesh.godwit(sites.peer('tower'), line.split(' '), { limitMs: TEST_MS })
const typed = async (line: string): Promise<string> => must(await tried(line)).out
const fetched = async (path: string, then = ''): Promise<string> =>
  (
    await sites
      .machine('town/client')
      .sh(`timeout 20 busybox wget -Y off -qO- ${sites.lab.address('town', 'tower')}:8080/${path} ${then}`)
  ).out

/** Through nginx: what was copied in, what PHP has written, and the rows of the database. */
async function servesAll(t: ExecutionContext): Promise<void> {
  let count = ''
  await until('a sale', async () => /^\d+$/.test((count = await fetched('sell.php'))), 120_000)
  t.is(Number(count), ++sold)
  t.is(
    await fetched('logo.bin', '| md5sum'),
    execFileSync('md5sum', { input: FILES['html/logo.bin'] }).toString(),
  )
  for (let sale = 1; sale <= sold; sale++) t.is(await fetched(`receipt-${sale}.txt`), `sale ${sale}`)
  t.is(await typed(`vm exec ${site}/shop-app --sidecar web -- cat /etc/tls.key`), FILES['tls.key'])
}

const step = (title: string, run: (t: ExecutionContext) => Promise<unknown>): void =>
  test.serial(title, async (t) => {
    t.timeout(TEST_MS)
    await run(t)
    await servesAll(t)
  })

test.before(async (t) => {
  t.timeout(TEST_MS)
  useOwnGroups()
  sites = await openSites({ hosts: { town: ['tower'], hill: [] } })
  for (const [name, content] of Object.entries(FILES)) {
    mkdirSync(dirname(file(name)), { recursive: true })
    writeFileSync(file(name), content)
  }
  execFileSync('chown', ['-R', '33:33', file('html')])
  chmodSync(file('tls.key'), 0o600)
})
test.afterEach.always(async (t) => {
  if (t.passed) return
  t.log(`logs: ${keepLogs(sites.mesh)}`)
  for (const line of ['status', 'vm logs shop-app']) t.log((await tried(line)).out)
})
test.after.always(() => sites.close())

step('it is imported, and filled by the commands that the import prints', async (t) => {
  const specs = await typed(`import ${file('compose.yaml')} --volume-size 64MiB`)
  t.notRegex(specs, /PRIVATE/)
  writeFileSync(file('shop.yaml'), specs)
  const [web = '', database = '', ...after] = specs.match(/(?<=^# {3}godwit ).*/gm) ?? []
  await typed(web.replace(/docker:.*/, await webImage(1)))
  await typed(database.replace(/docker:.*/, await databaseImage(1)))
  await typed(`apply -f ${file('shop.yaml')} --no-start`)
  for (const line of after) await typed(line)
  await typed(`diff -f ${file('shop.yaml')} --detailed-exitcode`)
})

step('it is updated; the database keeps the folder that its image declares', async (t) => {
  await typed(`image import shop-app ${await webImage(2)} --replace`)
  await typed(`image import shop-main-db ${await databaseImage(2)} --replace`)
  for (const flag of ['', ' --sidecar web', ' --sidecar cron'])
    await typed(`vm set shop-app --image shop-app${flag}`)
  await typed('vm set shop-main-db --image shop-main-db')
  await typed('vm restart shop-main-db shop-app')
  t.is(await typed('vm exec shop-main-db -- cat /version'), '2\n')
  await until('the job of cron', async () => (await fetched('reports/version.txt')) === '2\n', 120_000)
})

step('it is backed up, and restored', async () => {
  const place = `${join(sites.mesh.folder, 'backups')} --plain`
  await typed(`vm backup shop-app --to ${place}`)
  await typed('vm exec shop-app -- rm /var/www/html/logo.bin')
  await typed(`backup restore ${place} shop-app --yes`)
})

step('it is deleted, and comes back from its backup to its port and its files', async (t) => {
  const place = `${join(sites.mesh.folder, 'backups')} --plain`
  await typed(`vm backup shop-app --to ${place}`)
  await typed('vm delete shop-app --yes')
  for (const volume of (await typed('volume list -o name')).trim().split('\n'))
    if (volume.includes('html')) await typed(`volume delete ${volume} --yes`)
  await typed(`backup restore ${place} shop-app --yes`)
  t.regex(await typed(`diff -f ${file('shop.yaml')}`), /^3 unchanged/)
})

step('it moves to another site', async (t) => {
  await typed('vm move shop-app --to quay --yes')
  site = 'harbour'
  await typed(`vm cp shop-app:/var/www/html ${file('out')}`)
  t.deepEqual(readFileSync(file('out/logo.bin')), FILES['html/logo.bin'])
  t.is(statSync(file('out/logo.bin')).uid, 0)
})
