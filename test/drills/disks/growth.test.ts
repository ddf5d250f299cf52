/** A real Linux guest of the newest layout gets CPUs and memory while it runs. It needs root. */
import test from 'ava'
import { Mesh, must, until } from '../../e2e/support.ts'
import { useQemu10 } from '../../guest/qemu-10.ts'
import { openSites } from '../../lab/sites.ts'
import { SmallGuests } from '../small-guests.ts'

const ONLINE =
  'for it in /sys/devices/system/cpu/cpu*/online /sys/devices/system/memory/memory*/online; do echo 1 >$it; done 2>/dev/null'
const FACTS =
  'echo $(nproc) $(($(grep -lx 1 /sys/devices/system/memory/memory*/online | wc -l) * 128)) $(cat /proc/sys/kernel/random/boot_id)'

test.serial('CPUs and memory grow; the CPUs outlast a live move, and both outlast a snapshot', async (t) => {
  t.timeout(900_000)
  const sites = await openSites({ hosts: { town: ['tower', 'gate'], harbour: [], hill: [] } })
  t.teardown(() => sites.close())
  const typed = (line: string) => sites.godwit('tower', line)
  const facts = async (): Promise<string> =>
    must(await sites.inGuest('web', `${ONLINE}; ${FACTS}`)).out.trim()
  await sites.createGuest('tower', 'web', '--host tower --memory 512MiB')
  const [, , boot] = (await facts()).split(' ')
  const grown = `2 768 ${boot}`

  await typed('vm set web --cpus 2 --now')
  await until('the guest to find the CPU', async () => (await facts()) === `2 512 ${boot}`)
  await typed('vm move web --to gate --mode live')
  await typed('vm set web --memory 768MiB --now')
  await until('the guest to find them', async () => (await facts()) === grown)
  await t.throwsAsync(typed('vm set web --memory 640MiB --now'), { message: /cannot be taken out/ })
  // Under KVM such a guest does move live (test/kvm/hosts.test.ts).
  await t.throwsAsync(typed('vm move web --to tower --mode live'), { message: /has got more memory/ })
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

test.serial(
  'a snapshot with memory returns to its own size, whatever the guest has grown to since',
  async (t) => {
    t.timeout(900_000)
    useQemu10()
    const mesh = new Mesh()
    t.teardown(() => mesh.close())
    const quay = await mesh.peer('quay', 'harbour', { driver: 'tcg', memoryMiB: 2_048 })
    await mesh.form(quay)
    const guests = new SmallGuests(mesh, quay)
    await guests.create('web', '--memory 512MiB')
    const saved = new Map<string, string>()
    const facts = (): Promise<string> => guests.sh('web', `${FACTS}; md5sum /run/kept`)
    const save = async (name: string, size: string): Promise<void> => {
      await until(size, async () => (await guests.sh('web', `${ONLINE}; ${FACTS}`)).startsWith(size))
      await guests.sh('web', 'head -c 4000000 /dev/urandom >/run/kept')
      saved.set(name, await facts())
      await guests.godwit(`vm snapshot create web ${name} --memory`)
    }
    const restore = async (name: string): Promise<void> => {
      await guests.godwit(`vm snapshot restore web ${name} --yes`)
      await guests.ready('web')
      t.is(await facts(), saved.get(name) ?? '', name)
    }
    await save('small', '1 512')
    await guests.godwit('vm set web --cpus 2 --memory 640MiB --now')
    await save('grown', '2 640')
    await restore('small')
    await restore('grown')
    await guests.godwit('vm set web --cpus 3 --memory 896MiB --now')
    await save('twice', '3 896')
    // After a restart the guest has the same size without modules, which is another machine.
    await guests.godwit('vm restart web')
    await guests.ready('web')
    await save('booted', '3 896')
    await restore('twice')
    await restore('booted')
  },
)
