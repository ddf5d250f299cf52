/** A real Linux guest of the newest layout gets CPUs and memory while it runs, and still moves live. It needs root. */
import test from 'ava'
import { must, until } from '../e2e/support.ts'
import { openSites } from '../lab/sites.ts'

const ONLINE =
  'for it in /sys/devices/system/cpu/cpu*/online /sys/devices/system/memory/memory*/online; do echo 1 >$it; done 2>/dev/null'
const FACTS =
  'echo $(nproc) $(($(grep -lx 1 /sys/devices/system/memory/memory*/online | wc -l) * 128)) $(cat /proc/sys/kernel/random/boot_id)'

test('CPUs and memory grow, and outlast a live move and a snapshot', async (t) => {
  t.timeout(900_000)
  const sites = await openSites({ hosts: { town: ['tower', 'gate'], harbour: [], hill: [] } })
  t.teardown(() => sites.close())
  const typed = (line: string) => sites.godwit('tower', line)
  const facts = async (): Promise<string> =>
    must(await sites.inGuest('web', `${ONLINE}; ${FACTS}`)).out.trim()
  await sites.createGuest('tower', 'web', '--host tower --memory 512MiB')
  const [, , boot] = (await facts()).split(' ')
  const grown = `2 768 ${boot}`

  await typed('vm set web --cpus 2 --memory 768MiB --now')
  await until('the guest to find them', async () => (await facts()) === grown)
  await t.throwsAsync(typed('vm set web --memory 640MiB --now'), { message: /cannot be taken out/ })
  await typed('vm move web --to gate --mode live')
  t.is(await facts(), grown)
  await typed('vm snapshot create web noon --memory')
  await typed('vm snapshot restore web noon --yes')
  await until('its agent', async () => (await sites.inGuest('web', 'true')).code === 0)
  t.is(await facts(), grown)

  await typed('vm restart web')
  await until('its next boot', async () => (await sites.inGuest('web', FACTS)).out.startsWith('2 768 '))
  await typed('vm move web --to tower --mode live')
  t.regex(await facts(), /^2 768 /)
})
