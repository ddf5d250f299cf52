/** Real peers in three sites, through the command line: a VM is created far away, moves by prices, and returns after a drain. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { Mesh, must, until } from '../e2e/support.ts'
import { buildGuestImage } from '../guest/guest.ts'

const mesh = new Mesh()
test.after.always(() => mesh.close())

test('a VM goes between sites, and the commands say why', async (t) => {
  t.timeout(600_000)
  const quay = await mesh.peer('quay', 'harbour', { driver: 'tcg' })
  const mast = await mesh.peer('mast', 'hill', { driver: 'tcg' })
  const mill = await mesh.peer('mill', 'dale', { driver: 'tcg' })
  await mesh.form(quay, mast, mill)
  const type = async (line: string, exit = 0): Promise<string> => {
    const { code, err, out } = await mesh.godwit(quay, line.split(' '), { limitMs: 120_000 })
    t.log(`$ godwit ${line}\n${err}${out}`)
    t.is(code, exit)
    return err + out
  }
  const [image = '', userData = '', table = ''] = ['guest.raw', 'user-data', 'prices.csv'].map((name) =>
    join(mesh.folder, name),
  )
  await buildGuestImage(image)
  must(await mesh.godwit(quay, ['image', 'import', 'base', image]))
  await until('the features of this version', async () => {
    const answers = await Promise.all(mesh.peers.map(({ name }) => mesh.try(quay, 'peer.drained', { name })))
    return answers.every(({ ok }) => ok)
  })
  for (const [site, price] of Object.entries({ harbour: 40, hill: 30, dale: 10 })) {
    writeFileSync(
      table,
      Array.from({ length: 24 }, (_, hour) => `${hour}:00;${hour === 3 ? 1 : price},5\n`).join(''),
    )
    t.regex(await type(`site prices ${site} --file ${table} --unit ct/kWh`), /03:00-04:00/)
  }
  writeFileSync(userData, '#cloud-config\nhostname: web\n')
  const vm = '--image base --memory 32MiB'
  t.regex(await type(`vm create web ${vm} --site hill --other-sites --user-data ${userData}`), /hill\/mast/)
  t.regex(await type(`vm create db ${vm} --site auto`), /chose dale\/mill/)
  t.regex(await type('vm move db --to auto', 4), /godwit vm move dale\/db --to h/)
  t.regex(
    await type('vm move web --to auto --cutover-window cheapest:1h --dry-run'),
    /chose dale.*03:00-04:00/s,
  )
  t.regex(await type('peer drain mast --move-vms'), /chose dale\/mill/)
  await mesh.end(mast, 'SIGTERM')
  await type(`vm create mail ${vm} --host hill/mast`, 5)
  t.regex(await type('capacity', 7), /too little history.*hill +no-answer/s)
  await mesh.up(mast)
  await until('hill to answer', async () => (await mesh.try(quay, 'peer.drained', { name: 'mast' })).ok)
  t.regex(await type('peer drain mast --undo --move-back --dry-run'), /1 VM would be moved back/)
  await type('peer drain mast --undo --move-back')
  t.regex(must(await mesh.godwit(mast, ['vm', 'show', 'hill/web', '--user-data'])).out, /hostname: web/)
  t.regex(await type('peer drain mast --undo --move-back'), /no VM is to be moved back/)
})
