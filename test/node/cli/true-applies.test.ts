/** `apply` says "unchanged" only if the VM is as its file says. */
import test from 'ava'
import { Shops } from '../../simulations/shops.ts'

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
