/** The way into a guest over a slow link, and inside a site that is cut off. */
import test from 'ava'
import { createGuest, importGuest } from '../e2e/guests.ts'
import { Mesh, must, type Peer, until } from '../e2e/support.ts'
import { openLab } from '../lab/lab.ts'
import { findMeans } from '../lab/link.ts'

const withLink = findMeans().kind === 'loopback' ? test.skip : test

withLink(
  'a console is reached over 20 Mbit/s and 80 ms, and at home while the site is cut off',
  async (t) => {
    const sites = [
      { name: 'harbour', peers: ['quay'] },
      { name: 'hill', peers: ['mast'] },
    ]
    const lab = await openLab({ rateMbit: 20, rttMs: 80, sites })
    t.teardown(() => lab.close())
    const mesh = new Mesh()
    t.teardown(() => mesh.close())
    const peer = (site: string, name: string): Promise<Peer> =>
      mesh.peer(name, site, { driver: 'tcg', address: lab.address(site, name), prefix: lab.exec(site, name) })
    const quay = await peer('harbour', 'quay')
    const mast = await peer('hill', 'mast')
    await mesh.form(quay, mast)
    await importGuest(mesh, mast, 'guest')
    await createGuest(mesh, mast, 'web', 'guest')

    // The guest never falls silent, so the console of a pipe ends with its time.
    const console = ['vm', 'console', 'web', '--timeout', '3s']
    const isCounting = /godwit-guest count=\d+/
    await until(
      'quay to know the VM',
      async () => (await mesh.godwit(quay, ['vm', 'show', 'web'])).code === 0,
    )
    t.regex(must(await mesh.godwit(quay, console)).out, isCounting)
    await lab.down()
    t.regex(must(await mesh.godwit(mast, console)).out, isCounting)
    const away = await mesh.godwit(quay, console)
    t.not(away.code, 0)
    await lab.up()
    await until('quay to reach it again', async () => (await mesh.godwit(quay, console)).code === 0)
  },
)
