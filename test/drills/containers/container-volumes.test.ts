/** Containers hand a volume on, under real peers. It needs root. */
import { join } from 'node:path'
import test from 'ava'
import { must, until } from '../../e2e/support.ts'
import { busyboxImage } from '../../lab/container-images.ts'
import { useOwnGroups } from '../../lab/control-groups.ts'
import { openSites } from '../../lab/sites.ts'

useOwnGroups()

test('a volume keeps its files from container to container, until a VM holds it', async (t) => {
  t.timeout(900_000)
  const sites = await openSites({ hosts: { town: ['tower', 'gate'], hill: [] } })
  t.teardown(() => sites.close())
  const { mesh } = sites
  const typed = async (line: string, host = 'gate'): Promise<string> => (await sites.godwit(host, line)).out
  const tried = (line: string, host = 'gate') => mesh.godwit(sites.peer(host), line.split(' '))
  const inside = async (name: string, line: string): Promise<string> =>
    must(await sites.inGuest(name, line)).out.trim()
  const box = '--image box --nic none --memory 64MiB --disk-size 32MiB'
  await typed(`image import box ${busyboxImage(join(mesh.folder, 'box.tar'))}`)
  await typed('volume create data --size 64MiB')
  await typed('volume create logs --size 16MiB')
  await typed(`run one ${box} --host tower --volume data:/var/lib/app`)
  // Not synced.
  const sum = await inside('one', 'head -c 9000000 /dev/urandom | tee /var/lib/app/file | md5sum')
  await typed('vm delete town/one --yes', 'quay')
  await mesh.end(sites.peer('tower'), 'SIGKILL')
  await mesh.up(sites.peer('tower'))
  await until('a leader', async () => (await tried(`run two ${box} --dry-run`)).code === 0)

  await typed(`run two ${box} --host gate --volume data:/srv:ro --volume logs:/logs`)
  t.is(await inside('two', '! touch /srv/new && md5sum </srv/file'), sum)
  await typed('vm set two --volume data:/data --disk-size data=128MiB')
  await typed('vm restart two')
  await inside('two', 'head -c 70000000 /dev/zero >/data/large; rm /data/large')
  await typed('vm set two --remove-volume data')
  await inside('two', 'echo late >/data/seed')
  await typed('vm restart two')
  await typed(`run three ${box} --host tower --volume data:/data`)
  const isWhole = async (name: string): Promise<boolean> =>
    t.is(await inside(name, 'md5sum </data/file; cat /data/seed'), `${sum}\nlate`)
  await isWhole('three')
  await typed('vm restart two')
  await typed('vm delete two --yes')

  const place = `${join(mesh.folder, 'backups')} --plain`
  await typed(`vm backup three --to ${place}`)
  await typed('vm move three --to quay')
  await isWhole('three')
  await typed('vm delete three --yes')
  await typed(`backup restore ${place} three --yes`, 'quay')
  t.regex(await typed('volume list'), /data +harbour +free .*\ndata-three +harbour +attached .* \/data +quay/)
  await isWhole('three')
  await typed('vm delete three --yes', 'quay')

  await typed('vm create guest --disk 1MiB --memory 32MiB --volume logs')
  await typed('vm stop guest --kill')
  await typed('vm delete guest --yes')
  t.regex((await tried(`run four ${box} --volume logs:/logs`)).err, /a VM has held it[^]*--isolation vm/)

  await sites.lab.down('harbour')
  const { code, err, out } = await tried('volume list')
  t.is(code, 7)
  t.regex(out + err, /logs +town +free[^]*did not answer: harbour/)
})
