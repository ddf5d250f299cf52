/**
 * Two Compose files run a web application, PostgreSQL and a reverse proxy from a local registry. Peer and commands run from
 * the Debian package. It needs root.
 */
import { execFileSync } from 'node:child_process'
import { mkdirSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { must, type Ran, until } from '../../e2e/support.ts'
import { keepLogs } from '../../faults/kept-logs.ts'
import { databaseImage, webImage } from '../../lab/container-images.ts'
import { useOwnGroups } from '../../lab/control-groups.ts'
import { usePackage } from '../../lab/packaged.ts'
import { openRegistry } from '../../lab/registry.ts'
import { openSites, type Sites } from '../../lab/sites.ts'

const TEST_MS = 900_000
const PASSWORD = 'correct-horse-battery'
const CONNECT = `pg_connect('host=db user=postgres')`
const FILES = {
  'edge/compose.yaml': `services:
  proxy:
    image: \${REGISTRY}/web:1
    command: [nginx, -g, 'daemon off;']
    restart: unless-stopped
    ports: [8080:80]
    volumes: [./sites:/etc/nginx/sites-enabled:ro]
    networks: [edge]
networks:
  edge: { name: edge }
`,
  'edge/sites/shop': `server {
  resolver 127.0.0.11 valid=1s ipv6=off;
  set $app app;
  root /var/www/html;
  location / { include fastcgi.conf; fastcgi_pass $app:9000; }
}
`,
  'shop/compose.yaml': `services:
  app:
    image: \${REGISTRY}/web:\${TAG}
    entrypoint: \${SHELL_OF_APP:-sh}
    command: [-ec, '[ ! -e /migrate.php ] || php /migrate.php; php first.php; exec php-fpm8.2 -F']
    working_dir: /var/www/html
    init: \${INIT:-true}
    cpus: 0.5
    restart: always
    stop_grace_period: 5s
    environment: { DB_PASSWORD: '\${DB_PASSWORD}', TZ: '\${TZ}' }
    volumes: [./html:/var/www/html]
    tmpfs: /run/php
    healthcheck: { test: [CMD, busybox, nc, localhost, '9000', -e, 'true'], interval: 1s, start_period: 60s }
    networks: [default, edge]
    depends_on: { db: { condition: service_healthy } }
  db:
    image: \${REGISTRY}/postgres:1
    command: [sh, -c, 'sleep 5; exec /entrypoint postgres']
    restart: always
    volumes: [data:/var/lib/postgresql/data]
    healthcheck: { test: pg_isready -h 127.0.0.1, interval: 1s, start_period: 60s }
volumes: { data: {} }
networks:
  edge: { external: true }
x-godwit: { volumeSize: 256MiB }
`,
  'shop/html/first.php': `<?php file_put_contents('starts', ${CONNECT} ? "in order\\n" : "early\\n", FILE_APPEND);`,
  'shop/html/sell.php': `<?php ${CONNECT} or die;
pg_query('create table if not exists sales (n serial); insert into sales (n) values (default)') or die;
echo pg_fetch_result(pg_query('select count(n) from sales'), 0), ' by ', trim(file_get_contents('/version'));`,
  'bad/migrate.php': `<?php ${CONNECT}; pg_query('alter table sales rename n to number'); exit(1);`,
}

let sites: Sites
let registry: Awaited<ReturnType<typeof openRegistry>>
let sold = 0
const file = (name: string): string => join(sites.mesh.folder, name)
const tried = (line: string): Promise<Ran> =>
  sites.mesh.godwit(sites.peer('tower'), line.split(' '), {
    limitMs: TEST_MS,
    env: { REGISTRY: `127.0.0.1:${registry.port}`, REGISTRY_AUTH_FILE: registry.authFile },
  })
async function typed(line: string): Promise<string> {
  const ran = await tried(line)
  return must({ ...ran, err: ran.out + ran.err }).out
}
const shop = (verb: string): string => `${verb} -f ${file('shop/compose.yaml')}`
const bootOf = (name: string): Promise<string> =>
  typed(`vm exec ${name} -- cut -d( -f2 /proc/1/stat`).then((stat) => stat.split(' ')[20] ?? '')

function setVariables(changes: Record<string, string>): void {
  const all = { TAG: '2', TZ: '', DB_PASSWORD: PASSWORD, ...changes }
  writeFileSync(
    file('shop/.env'),
    Object.entries(all)
      .map((pair) => `${pair.join('=')}\n`)
      .join(''),
  )
}

/** Sells through the proxy, and checks that every earlier sale is in the database. */
async function sells(t: ExecutionContext, version: number): Promise<void> {
  const line = `timeout 20 busybox wget -Y off -qO- ${sites.lab.address('town', 'tower')}:8080/sell.php`
  let answer = ''
  await until('a sale', async () =>
    /^\d+ by/.test((answer = (await sites.machine('town/client').sh(line)).out)),
  )
  t.is(answer, `${++sold} by ${version}`)
}

const step = (title: string, version: number, run: (t: ExecutionContext) => Promise<unknown>): void =>
  test.serial(title, async (t) => {
    t.timeout(TEST_MS)
    await run(t)
    await sells(t, version)
  })

test.before(async (t) => {
  t.timeout(TEST_MS)
  useOwnGroups()
  sites = await openSites({ hosts: { harbour: [], hill: [] }, forms: false })
  usePackage(sites.mesh)
  await sites.mesh.form(...sites.mesh.peers)
  for (const [name, content] of Object.entries(FILES)) {
    mkdirSync(dirname(file(name)), { recursive: true })
    writeFileSync(file(name), content)
  }
  registry = await openRegistry(file('registry'), undefined, sites.peer('tower').prefix)
  await registry.push(await databaseImage(1), 'postgres:1')
  for (const version of [1, 2] as const) await registry.push(await webImage(version), `web:${version}`)
  const addMigration = `skopeo copy -q ${await webImage(2)} oci:oci:bad; tar -cf layer.tar migrate.php; umoci raw add-layer --image oci:bad layer.tar`
  execFileSync('sh', ['-ec', addMigration], { cwd: file('bad') })
  await registry.push(`oci:${file('bad/oci')}:bad`, 'web:bad')
})
test.afterEach.always(async (t) => {
  if (t.passed) return
  t.log(`logs: ${keepLogs(sites.mesh)}`)
  for (const line of ['status', 'vm logs shop-app', 'vm logs edge-proxy']) t.log((await tried(line)).out)
})
test.after.always(async () => {
  registry.close()
  await sites.close()
})

step('apply fetches the images, and runs both stacks', 1, async (t) => {
  setVariables({ TAG: '1' })
  await typed(`apply -f ${file('edge/compose.yaml')}`)
  await typed(shop('apply'))
  await typed(shop('diff --detailed-exitcode'))
  t.like(JSON.parse(await typed('vm show shop-db -o json')), { item: { spec: { memoryLimit: 'none' } } })
  t.notRegex(await typed('vm show shop-app -o json'), new RegExp(PASSWORD))
  t.is(await typed('vm exec shop-app -- printenv DB_PASSWORD TZ'), `${PASSWORD}\n\n`)
})

step('a new tag and a new password update only the application', 2, async (t) => {
  const database = await bootOf('shop-db')
  setVariables({ DB_PASSWORD: 'another' })
  t.is((await tried(shop('diff --detailed-exitcode'))).code, 20)
  await typed(shop('apply'))
  t.is(await bootOf('shop-db'), database)
  t.is(await typed('vm exec shop-app -- printenv DB_PASSWORD'), 'another\n')
  for (const name of ['shop-app', 'shop-db'])
    t.regex(await typed(`vm snapshot list ${name}`), /before-apply-/)
})

step('an update whose process never starts is taken back', 2, async (t) => {
  setVariables({ SHELL_OF_APP: '/missing', INIT: 'false' })
  const { code, out } = await tried(shop('apply'))
  t.not(code, 0)
  t.regex(out, /the stack is back as it was/)
})

step('after an image has migrated the database and failed, one command restores the stack', 2, async (t) => {
  setVariables({ TAG: 'bad' })
  const { code, out } = await tried(shop('apply'))
  t.not(code, 0)
  t.regex(out, /nothing was taken back/)
  t.is(
    await typed('vm exec shop-db -- psql -U postgres -Atc select/**/max(number)from/**/sales'),
    `${sold}\n`,
  )
  await typed(`${/godwit (vm snapshot restore .*)/.exec(out)?.[1]} --yes`)
})

step('--pull fetches a newer image for the same tag, and no other', 1, async (t) => {
  setVariables({ DB_PASSWORD: 'another' })
  await typed(shop('diff --detailed-exitcode'))
  await registry.push(await webImage(1), 'web:2')
  await typed(shop('apply --pull'))
  t.notRegex(await typed('image list'), /postgres.*~1/)
  t.notRegex((await tried(shop('apply --pull'))).err, /importing/)
})

step('after a power cut it comes up in order', 1, async (t) => {
  const tower = sites.peer('tower')
  await sites.mesh.kill(tower)
  await sites.machine('tower').powerCut()
  await sites.mesh.up(tower)
  await typed('wait vm/shop-app --for healthy')
  // The cut may have turned the last line that was not synced into zeros.
  const starts = (await typed('vm exec shop-app -- cat /var/www/html/starts')).replaceAll('\0', '')
  t.regex(starts, /^(in order\n){3,}$/)
})
