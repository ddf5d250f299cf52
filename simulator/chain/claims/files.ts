/** Tests that a VM is as its file says whenever `diff` or `apply` finds nothing to change and reports no drift. */
import { isDeepStrictEqual } from 'node:util'
import type { Chain } from '../chain.ts'
import { officeOf, POLL_MS } from '../operator.ts'
import { piped } from '../script.ts'

const STATED = { cpus: 2, memoryMiB: 256, tags: ['books'], protect: { every: '1h' } }
/** What somebody does to the VM behind the back of its file. */
const DRIFTS = [
  'vm restart VM --kill',
  'vm set VM --cpus 3',
  'vm set VM --memory 512MiB',
  'vm set VM --tag other',
  'vm protect VM --off --yes',
  'vm protect VM --every 2h --yes',
  'vm rename VM journal',
  'vm delete VM --yes',
]

export async function tryFiles(chain: Chain): Promise<void> {
  const { shops, terminals, told } = chain
  const dice = shops.world.random('files')
  const { site } = dice.pick(shops.up()).terms
  const address = `${site}/ledger`
  const file = piped({ vm: 'ledger', site, disks: [{ image: 'base' }], ...STATED })
  const compare = (command: string): void => {
    const { cpus, memoryMiB, protect, tags } = shops.vmAt(address)?.spec ?? {}
    const found = { cpus, memoryMiB, tags, protect: { every: protect?.every } }
    const whyFalse = `after ${command} it has ${JSON.stringify(found)}`
    told.judge('unchanged', address, !isDeepStrictEqual(found, STATED) && whyFalse)
  }
  const ask = async (): Promise<void> => {
    await terminals.sleep(POLL_MS)
    if ((await told.by(`diff --detailed-exitcode ${file}`)).code === 0) compare('diff')
    const { code, err, out } = await told.by(`apply --yes ${file}`)
    if (code === 0 && /unchanged/.test(out + err) && !/by hand|drift/.test(out + err)) compare('apply')
  }
  if ((await told.by(`apply --yes ${file}`)).code !== 0) return
  await ask()
  await chain.type(officeOf(chain), dice.pick(DRIFTS).replace('VM', address))
  await ask()
}
