/** Sidecars, mounts and `vm cp` under a real peer, with small images. It needs root. */
import { execFileSync } from 'node:child_process'
import { existsSync, mkdirSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import type { VmView } from '../../../node/rpc/views.ts'
import { itemOf, must, type Ran, until } from '../../e2e/support.ts'
import { busyboxImage } from '../../lab/container-images.ts'
import { useOwnGroups } from '../../lab/control-groups.ts'
import { openSites, type Sites } from '../../lab/sites.ts'

const TEST_MS = 180_000
const LIBRARY = join(tmpdir(), `godwit-library-${process.pid}`)
const WAIT = 'trap exit TERM; until [ -e /tmp/end ]; do sleep 0.2; done; rm /tmp/end; exit 9'

let sites: Sites
const file = (name: string): string => join(sites.mesh.folder, name)
const tried = (line: string): Promise<Ran> =>
  sites.mesh.godwit(sites.peer('tower'), line.split(' '), { limitMs: TEST_MS })
const typed = async (line: string): Promise<string> => must(await tried(line)).out
const ran = (where: string, line: string): Promise<Ran> =>
  sites.mesh.godwit(sites.peer('tower'), ['vm', 'exec', ...where.split(' '), '--', 'sh', '-c', line])
const inside = async (where: string, line: string): Promise<string> => must(await ran(where, line)).out.trim()

function applied(keys: object): Promise<Ran> {
  writeFileSync(file('spec.json'), JSON.stringify({ runtime: 'container', memoryMiB: 64, nics: [], ...keys }))
  return tried(`apply -f ${file('spec.json')} --yes`)
}

const pair = (text: string): object => ({
  name: 'pair',
  host: 'gate',
  container: { user: 'app', mounts: [{ path: '/etc/app.conf', text }] },
  sidecars: { job: { command: ['sh', '-c', WAIT], mounts: [{ path: '/scratch', tmpfs: true }] } },
  cloudInit: { userData: 'WHO=first\njob/WHO=second\n' },
  health: { checks: ['in:job exec:test -e /in/ok'], interval: '1s', restarts: 0 },
  disks: [
    { image: 'box' },
    { sizeMiB: 64 },
    {
      volume: 'both',
      sizeMiB: 16,
      mount: '/data',
      shares: [{ sidecar: 'job', path: '/in', subpath: 'out', readOnly: true }],
    },
    { image: 'box', sidecar: 'job' },
  ],
})

test.before(async (t) => {
  t.timeout(TEST_MS)
  useOwnGroups()
  mkdirSync(join(LIBRARY, 'films'), { recursive: true })
  writeFileSync(join(LIBRARY, 'films/one'), 'a film')
  sites = await openSites({ hosts: { town: ['tower', 'gate'], harbour: [], hill: [] }, forms: false })
  const { config } = sites.peer('gate')
  writeFileSync(config, `${readFileSync(config, 'utf8')}\nfolders: { media: '${LIBRARY}:ro' }\n`)
  await sites.mesh.form(...sites.mesh.peers)
  await typed(
    `image import box ${busyboxImage(file('box.tar'), { config: ['--config.volume=/var/lib/app'] })}`,
  )
})
test.afterEach.always(async (t) => {
  if (!t.passed) t.log((await tried('vm logs pair')).out)
})
test.after.always(async () => {
  await sites.close()
  execFileSync('rm', ['-rf', LIBRARY])
})

test.serial(
  'a sidecar sees its part of a volume and its own variables, and starts again alone',
  async (t) => {
    t.timeout(TEST_MS)
    must(await applied(pair('one')))
    t.is(await inside('pair', 'echo $WHO $(cat /etc/app.conf); echo yes >/data/out/ok'), 'first one')
    t.is(
      await inside('pair --sidecar job', '! touch /in/new && touch /scratch/a && echo $WHO $(cat /in/ok)'),
      'second yes',
    )
    await until('its check to pass', async () => /\bhealthy/.test(await typed('vm show pair')))
    const started = (where: string): Promise<Ran> => ran(where, 'cut -d" " -f22 /proc/1/stat')
    const first = await started('pair')
    const second = await started('pair --sidecar job')
    await ran('pair --sidecar job', 'touch /tmp/end')
    await until(
      'it to run again',
      async () => ![second.out, ''].includes((await started('pair --sidecar job')).out),
    )
    t.is((await started('pair')).out, first.out)
    t.regex(await typed('vm logs pair'), /job \| godwit: its sidecar job ended with status 9/)
    t.regex((await ran('pair --sidecar none', 'true')).err, /no sidecar none/)
  },
)

test.serial('files are copied in and out, also while it is off, and no link leads to the host', async (t) => {
  t.timeout(TEST_MS)
  mkdirSync(file('site/deep'), { recursive: true })
  writeFileSync(file('site/deep/page'), 'a page')
  symlinkSync('deep/page', file('site/link'))
  await typed(`vm cp ${file('site')} pair:/data`)
  t.is(
    await inside(
      'pair',
      `stat -c %U /data/site/deep/page; cat /data/site/link; ln -s ${sites.mesh.folder} /data/away`,
    ),
    'app\na page',
  )
  t.regex((await tried(`vm cp ${file('site/deep/page')} pair:/data/away/escaped`)).err, /no such folder/)
  t.false(existsSync(file('escaped')))
  t.regex((await tried(`vm cp --sidecar job ${file('site/deep/page')} pair:/in`)).err, /while it is off/)
  writeFileSync(file('large'), Buffer.alloc(30 << 20, 1))
  await inside('pair', 'echo small >/data/large')
  t.regex(
    (await tried(`vm cp ${file('large')} pair:/data`)).err,
    /its disk is full.*(No space left|Wrote only)/,
  )
  t.regex((await tried(`vm cp ${file('site')} pair:/data/large`)).err, /a folder cannot replace it/)
  t.is(await inside('pair', 'cat /data/large; rm /data/large; ls -A /data | grep godwit || :'), 'small')
  await typed('vm stop pair')
  t.regex((await tried(`vm cp --sidecar job ${file('site/deep/page')} pair:/scratch`)).err, /in memory/)
  await typed(`vm cp --sidecar job ${file('site/deep/page')} pair:/in/late`)
  await typed(`vm cp ${file('site/deep/page')} pair:/etc/app.conf`)
  await typed(`vm cp pair:/data/out/late ${file('back')}`)
  t.is(readFileSync(file('back'), 'utf8'), 'a page')
  await typed('vm start pair')
  t.is(await inside('pair', 'cat /etc/app.conf'), 'a page')
})

test.serial('a copy merges folders, and replaces only a file by a file', async (t) => {
  t.timeout(TEST_MS)
  await inside('pair', 'echo mine >/data/site/deep/own; echo old >/data/site/deep/page')
  await typed(`vm cp ${file('site')}/. pair:/data/site`)
  t.is(await inside('pair', 'cat /data/site/deep/own /data/site/link'), 'mine\na page')

  await typed(`vm cp pair:/data/site ${sites.mesh.folder}`)
  t.is(readFileSync(file('site/deep/own'), 'utf8'), 'mine\n')
  await typed(`vm cp pair:/data/site/deep/own ${file('site/link')}`)
  t.is(readFileSync(file('site/deep/page'), 'utf8'), 'mine\n')
  mkdirSync(file('clash'))
  writeFileSync(file('clash/deep'), 'kept')
  execFileSync('mkfifo', [file('pipe')])
  for (const [line, why] of [
    [`pair:/data/site/. ${file('clash')}`, /a folder cannot replace it/],
    [`pair:/data/site/deep/own ${file('pipe')}`, /neither a file nor a folder/],
    [`${file('clash')}/. pair:/data/site`, /a file cannot replace it/],
  ] as const)
    t.regex((await tried(`vm cp ${line}`)).err, why)
  t.deepEqual(readdirSync(file('clash')), ['deep'])
})

test.serial("an update keeps the image's VOLUME of each container, and a move takes all", async (t) => {
  t.timeout(TEST_MS)
  const all = ['pair', 'pair --sidecar job']
  const look = 'cat /var/lib/app/mine /tmp/mine /new || true'
  for (const where of all) await inside(where, 'echo $WHO | tee /var/lib/app/mine >/tmp/mine')
  const next = { files: { new: 'new' }, config: ['--config.volume=/var/lib/app'] }
  await typed(`image import box ${busyboxImage(file('next.tar'), next)} --replace`)
  must(await applied(pair('two')))
  for (const where of all) await typed(`vm set ${where} --image box`)
  await typed('vm restart pair')
  await typed('vm move pair --to tower --yes')
  t.deepEqual(await Promise.all(all.map((where) => inside(where, look))), ['first\nnew', 'second\nnew'])
  t.is(await inside('pair', 'cat /etc/app.conf /data/out/ok'), 'twoyes')
})

test.serial('a folder of a host ties a container to it', async (t) => {
  t.timeout(TEST_MS)
  const player = (folder: string): object => ({
    name: 'player',
    container: { mounts: [{ path: '/media', folder, subpath: 'films' }] },
    disks: [{ image: 'box' }, { sizeMiB: 32 }],
  })
  t.regex((await applied(player('music'))).err, /music/)
  must(await applied(player('media')))
  t.is(itemOf<{ vm: VmView }>(await tried('vm show player --json')).vm.host, 'gate')
  t.is(await inside('player', '! touch /media/new && cat /media/one'), 'a film')
  t.regex((await tried('vm move player --to tower --yes')).err, /folder/)
})
