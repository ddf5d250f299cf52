/** The owner's key: how it is made, confirmed and replaced, and what it opens. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { fingerprintOf, ownerKeyIn, publicHalfOf } from '../../../../node/vm/user-data/owner-key.ts'
import { Homelab } from './homelab.ts'

const SITES = [
  { name: 'office', peers: 2 },
  { name: 'shop', peers: 1 },
]

async function withBackup(lab: Homelab): Promise<string> {
  await lab.type('image import base /base --format raw')
  await lab.type('vm create web --image base')
  return lab.type('vm backup web --to /nas --every 1d')
}

test.serial(
  'the first backup makes the key, and status names its file until a copy is confirmed',
  async (t) => {
    const lab = new Homelab(t, 1, SITES)
    const said = await withBackup(lab)
    t.regex(said, /The owner's key is in desk:\S+owner-[0-9a-f]{16}\.key/)
    t.notRegex(said, /godwit-owner-key-/)
    t.regex(await lab.type('status', 0, 'office-2'), /key of the backups lies only in desk:/)
    const key = lab.ownerKey
    t.false(
      JSON.stringify(lab.context().agreement.site.state).includes(
        ownerKeyIn(key)?.toString('base64url') ?? '',
      ),
    )

    t.regex(
      await lab.type(`owner-key confirm - <<< ${key.replace(/.\n$/, 'x')}`, 2),
      /a digit of the key is wrong/,
    )
    t.is(lab.ownerKey, key)
    // A key that was typed from paper, in capitals and with other line ends.
    await lab.type(`owner-key confirm - <<< ${key.toUpperCase().replaceAll('-', ' \r\n')}`)
    t.is(lab.terminals.files.size, 0)
    t.notRegex(await lab.type('status'), /key/)

    lab.run(10_000)
    writeFileSync(join(lab.folder, 'owner.key'), key)
    await lab.type('backup list /nas', 3, 'shop-1')
    t.regex(await lab.type('backup list /nas --key-file owner.key', 0, 'shop-1'), /web/)
  },
)

test.serial(
  "a shop's key does not open the office's repository, and the office's key can be named at the shop",
  async (t) => {
    const lab = new Homelab(t, 1, SITES)
    await withBackup(lab)
    const office = lab.ownerKey
    lab.terminals.files.clear()
    await lab.type('owner-key create', 0, 'shop-1')
    await lab.type('vm create till --image base --site shop')
    await lab.type('vm backup shop/till --to /nas --every 1d')
    lab.run(60_000)
    const fingerprint = fingerprintOf(publicHalfOf(ownerKeyIn(office) as Buffer))
    const repository = lab.cluster.places.repositories.get('/nas')
    t.deepEqual([...(repository?.sealedKeys.keys() ?? [])], [fingerprint])
    t.regex(await lab.type('site restore /nas --from-site shop --dry-run'), /till +keep/)
    t.regex(await lab.type('site restore /nas --from-site market --dry-run', 2), /but of office and shop/)

    t.regex(await lab.type('owner-key set --site shop', 2), /needs --yes/)
    await lab.type('owner-key set --site shop --yes')
    t.regex(await lab.type('owner-key show', 0, 'shop-1'), new RegExp(fingerprint))
  },
)

test.serial('a new key opens the repository within a minute, and the old one still does', async (t) => {
  const lab = new Homelab(t, 1, SITES)
  await withBackup(lab)
  await lab.type('owner-key create --yes')
  lab.run(60_000)
  t.is(lab.cluster.places.repositories.get('/nas')?.sealedKeys.size, 2)
})

test.serial("a mesh below the feature level prints the repository's key, and writes no set-up", async (t) => {
  const lab = new Homelab(t, 1, [{ name: 'office', peers: 1, levelMax: 47 }])
  t.regex(await withBackup(lab), /godwit-key-/)
  lab.run(60_000)
  const repository = lab.cluster.places.repositories.get('/nas')
  t.deepEqual([repository?.records.size, repository?.setups.size, lab.terminals.files.size], [1, 0, 0])
  t.notRegex(await lab.type('status'), /owner/)
})
