/** `apply` says "unchanged" only if the VM is as its file says. */
import test from 'ava'
import { ABILITIES } from '../../pairs/simulated.ts'
import { Shops } from '../../simulations/shops.ts'
import { TypedMesh } from '../typed-mesh.ts'

const app = (name: string, version: number): string => `vm: ${name}
memory: 64
disks: [{ image: base }]
secrets: { pay: { env: PAY, version: ${version} } }
cloudInit: { userData: "#cloud-config\\npay: '\${secret.pay}'" }
`

function deskOf(shops: Shops) {
  return async (line: string, document = '', exit = 0): Promise<string> => {
    const { code, err, out } = await shops.terminals.type(
      shops.cluster.host('office-1'),
      line.split(' '),
      document,
    )
    return code === exit ? err + out : Promise.reject(new Error(`${line} exits with ${code}: ${err}${out}`))
  }
}

test.serial('apply seals a secret again when its version changes, and only then', async (t) => {
  const shops = new Shops(t, 1)
  await shops.play(async () => {
    const type = deskOf(shops)
    const userData = () => type('vm show app --user-data')
    await type('apply -f -', app('app', 1))
    const first = await userData()
    t.regex(await type('apply -f -', app('app', 1)), /unchanged/)
    t.is(await userData(), first)

    t.regex(await type('diff -f -', app('app', 2)), /secrets/)
    t.regex(await type('apply -f -', app('app', 2)), /its secrets are sealed again/)
    t.not(await userData(), first)
    t.regex(await type('apply -f -', app('app', 2)), /unchanged/)
  })
})

test.serial('the dry run of a move foresees that secrets are not sealed for the destination', async (t) => {
  const shops = new Shops(t, 1)
  await shops.play(async () => {
    const type = deskOf(shops)
    await type('apply -f -', app('app', 1))
    for (const flag of ['--dry-run', '--yes'])
      t.regex(await type(`vm move app --to shop ${flag}`, '', 4), /godwit vm seal app --for shop/)
    await type('vm seal app --secret pay=env:PAY --for shop')
    await type('vm move app --to shop --dry-run')
  })
})

test.serial('apply does not create a VM again that was renamed', async (t) => {
  const shops = new Shops(t, 1)
  await shops.play(async () => {
    const type = deskOf(shops)
    await type('apply -f -', app('app', 1))
    await type('vm rename app front')
    await type('vm rename front desk')
    t.regex(await type('apply -f -', app('app', 1), 2), /has made as app was renamed to desk/)
    await type('apply -f -', app('desk', 1))
    t.regex(await type('apply -f -', app('app', 1)), /created/)
  })
})

test.serial('a secret that cannot be read stops apply and its dry run before anything changes', async (t) => {
  const shops = new Shops(t, 1)
  await shops.play(async () => {
    const type = deskOf(shops)
    await type('apply -f -', app('app', 1))
    const missing = `project: shop\n---\n${app('app', 2).replace('env: PAY', 'env: UNSET')}`
    for (const line of ['apply -f - --dry-run', 'apply -f -'])
      t.regex(await type(line, missing, 2), /secret pay .* the variable is not set/)
    t.notRegex(await type('project list'), /shop/)
    const before = await type('vm show app --user-data')
    await type('apply -f - --dry-run', app('app', 2))
    t.is(await type('vm show app --user-data'), before)
  })
})

for (const site of ['site: aa\n', ''])
  test(`apply does not create a VM again that was renamed and moved, ${site ? 'with' : 'without'} a site`, async (t) => {
    const mesh = new TypedMesh()
    mesh.equip(ABILITIES)
    mesh.run(30_000)
    const apply = (name: string, exit = 0) =>
      mesh.type('apply -f -', 'aa-1', exit, `vm: ${name}\n${site}memory: 64\ndisks: [{ image: base }]\n`)
    await apply('web')
    await mesh.type('vm rename web old')
    await mesh.type('vm move old --to bb')
    t.regex(await apply('web', 2), /has made as web was renamed to old/)
    mesh.run(30_000)
    t.regex(await apply('web', 2), /was renamed to old[^]*vm rename bb\/old web/)
    t.regex(await apply('db'), /1 created/)
    t.notRegex(await apply('old'), /created/)
    t.is(mesh.guests().length, 2)
  })
