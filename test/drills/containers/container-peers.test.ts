/** The container image, built with buildah, and the three peers of its Compose file under Podman, in namespaces of their own. It needs root. */
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import test from 'ava'
import { makeDebianPackage } from '../../../node/packaging/debian.ts'
import { until } from '../../e2e/support.ts'
import { buildGuestImage } from '../../guest/guest.ts'

const ROOT = join(import.meta.dirname, '../../..')
const EXAMPLE = join(ROOT, 'docs/examples/container')
const folder = mkdtempSync(join(tmpdir(), 'godwit-image-'))

const sh = async (script: string, ...prefix: string[]): Promise<string> =>
  (
    await promisify(execFile)('env', [...prefix, 'sh', '-ec', `cd ${folder}\n${script}`], {
      maxBuffer: 2 ** 26,
    })
  ).stdout

test.after.always(() => rmSync(folder, { recursive: true, force: true }))

test('three peers form a mesh, are scraped, and keep their VM when their containers are made again', async (t) => {
  t.timeout(45 * 60_000)
  mkdirSync(join(folder, 'context'))
  makeDebianPackage('x64', join(folder, 'context'), ['-Znone'])
  // No registry is asked: the base comes from this machine's mirror of Debian.
  await sh(
    `mmdebstrap --quiet --variant=apt bookworm base.tar "$(apt-get indextargets --format '$(REPO_URI)' | head -n 1)"
    buildah() { command buildah --root storage --runroot run --storage-driver vfs "$@"; }
    base=$(buildah from scratch); buildah add -q "$base" base.tar /; buildah commit -q --rm "$base" localhost/base
    buildah build -q --isolation chroot --build-arg BASE=localhost/base -t localhost/godwit -f ${EXAMPLE}/Containerfile context
    buildah push -q --disable-compression localhost/godwit docker-archive:godwit.tar:localhost/godwit
    apt-get -qq download prometheus; dpkg -x prometheus_*.deb tools; rm -rf storage base.tar context`,
    'unshare',
    '--mount',
  )

  const host = spawn('bash', [join(ROOT, 'test/lab/runtime-host.sh'), 'podman', join(folder, 'host')], {
    stdio: ['pipe', 'pipe', 'inherit'],
  })
  const ended = once(host, 'close')
  t.teardown(() => (host.stdin.end(), ended.then(() => {})))
  t.is(String(await Promise.race([once(host.stdout, 'data'), ended])), 'ready\n')
  const inside = (script: string): Promise<string> =>
    sh(script, 'PATH=/usr/sbin:/usr/bin', join(folder, 'host/inside'))
  const compose = (words: string): Promise<string> =>
    inside(
      `DOCKER_HOST=unix:///run/podman.sock docker-compose -p trial -f ${EXAMPLE}/compose.yaml ${words} >&2`,
    )
  const godwit = (line: string): Promise<string> =>
    inside(`podman exec -i trial_quay_1 godwit ${line} 2>&1 || :`)
  const shows = async (line: string, wanted: RegExp): Promise<void> => {
    let said = ''
    await until(
      `${line} to show ${wanted}`,
      async () => wanted.test((said = await godwit(line))),
      300_000,
    ).catch(async (error: Error) => {
      throw new Error(
        `${error.message}: ${said}${await inside('podman logs --tail 20 trial_quay_1 trial_mast_1 2>&1 || :')}`,
      )
    })
  }

  await inside(
    `ip link set lo up; sed -i '/^netns/d' /etc/containers/containers.conf; podman load -q -i godwit.tar
    podman system service --time 0 unix:///run/podman.sock >/dev/null 2>&1 &
    timeout 60 sh -c 'until [ -S /run/podman.sock ]; do sleep 0.1; done'`,
  )
  await compose('up -d quay heron mast')
  await shows('status', /^All is well[^]*3 of 3 peers alive/)
  await buildGuestImage(join(folder, 'tiny.raw'), { bytes: 64 * 1024 ** 2, randomBytes: 1024 ** 2, seed: 1 })
  t.regex(await godwit('image import tiny - <tiny.raw'), /imported tiny/)
  t.log(await godwit('vm create web --image tiny --memory 32MiB'))
  t.regex(await godwit('vm move web --to hill'), /moved web/)

  await inside(
    `tools/usr/bin/prometheus --config.file ${EXAMPLE}/prometheus.yml --storage.tsdb.path series --web.listen-address 127.0.0.1:9090 >/dev/null 2>&1 &`,
  )
  const hosts = `tools/usr/bin/promtool query instant http://127.0.0.1:9090 'count(godwit_host_cpu_ratio)' 2>&1 || :`
  await until('Prometheus to have all hosts', async () => (await inside(hosts)).includes('=> 3 '))

  await compose('down')
  await compose('up -d quay heron mast')
  await shows('status', /3 of 3 peers alive, 1 of 1 VM running/)
  await shows('vm logs hill/web', /count=/)
})
