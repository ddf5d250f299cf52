/** Token files and grants for shops that join later. The real command line types. */
import { copyFileSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { findToken } from '../../protocols/join/pasted-token.ts'
import { encodeToken, type Token } from '../../protocols/join/token.ts'
import { must } from '../../protocols/outcome.ts'
import { MESH_GROUP } from '../../node/state/genesis.ts'
import { byHand } from '../../simulator/scenarios/split/interventions.ts'
import { ABILITIES } from '../pairs/simulated.ts'
import { Shops } from './shops.ts'

const WRITE = 'token create --sites shops.csv --to boxes'

const fileOf = ({ cwd }: Shops, site: string): string => join(cwd, 'boxes', site, 'token')
const tokenOf = (shops: Shops, site: string): Token =>
  must(findToken(readFileSync(fileOf(shops, site), 'utf8')))
const lists = ({ cwd }: Shops, ...sites: string[]): void =>
  writeFileSync(join(cwd, 'shops.csv'), ['name', ...sites].join('\n'))

test.serial('token create --sites replaces each file whose token is dead, and says why', async (t) => {
  const shops = new Shops(t, 1)
  await shops.play(async () => {
    lists(shops, 'old')
    await shops.type(`${WRITE} --expiry 2s`)
    const dead = ['old', 'revoked', 'used', 'foreign', 'cut', 'empty', 'copied']
    lists(shops, ...dead, 'notepad', 'joined')
    await shops.type(WRITE)
    await shops.terminals.sleep(3_000)
    await shops.type(`token revoke ${tokenOf(shops, 'revoked').id}`)
    await shops.plugs('kept', tokenOf(shops, 'joined'))
    ;(await shops.plugs('gone', tokenOf(shops, 'used'))).box.cutPower()
    await shops.type('peer remove used/gone --stolen --yes')
    const foreign = { ...tokenOf(shops, 'foreign'), mesh: '01J00000000000000000000001' }
    writeFileSync(fileOf(shops, 'foreign'), encodeToken(foreign))
    writeFileSync(fileOf(shops, 'cut'), readFileSync(fileOf(shops, 'cut')).subarray(0, 90))
    writeFileSync(fileOf(shops, 'empty'), '')
    copyFileSync(fileOf(shops, 'notepad'), fileOf(shops, 'copied'))
    writeFileSync(fileOf(shops, 'notepad'), `\uFEFF${encodeToken(tokenOf(shops, 'notepad'))}\r\n`, 'utf16le')

    const said = await shops.type(WRITE)
    for (const line of [
      'was expired: boxes/old/token\n',
      'was revoked: boxes/revoked/token\n',
      'was used: boxes/used/token\n',
      'was of another mesh: boxes/foreign/token\n',
      'was damaged: boxes/cut/token and boxes/empty/token\n',
      'was made for another host: boxes/copied/token\n',
      'in the mesh already: joined\n',
      'left as they are: boxes/notepad/token\n',
    ])
      t.true(said.includes(line), `${line}in\n${said}`)
    for (const site of dead) t.true((await shops.plugs(`box-${site}`, tokenOf(shops, site))).joined.ok, site)
  })
})

test.serial('token create --sites replaces the tokens that a recovery of the mesh has revoked', async (t) => {
  const shops = new Shops(t, 1)
  await shops.play(async () => {
    lists(shops, 'aalst')
    await shops.type(WRITE)
    const office = shops.cluster.host('office-1')
    byHand(office, (up) => office.recover(MESH_GROUP, up))
    await shops.terminals.sleep(40_000)
    t.regex(await shops.type(WRITE), /was revoked: boxes\/aalst\/token/)
    t.true((await shops.plugs('box', tokenOf(shops, 'aalst'))).joined.ok)
  })
})

test.serial(
  'site grant --all reaches the new sites that are limited, and leaves trusted ones alone',
  async (t) => {
    const shops = new Shops(t, 1)
    await shops.play(async () => {
      const joins = async (site: string, token: Token): Promise<string> => {
        await shops.plugs(`${site}-1`, token)
        return shops.type(`site list -c name,rights --filter name=${site}`)
      }
      const before = await shops.token('--site before --limited')
      await shops.type('network create lan --subnet 10.77.0.0/16')
      t.regex(await shops.type('site grant --all --network lan'), /a token with --trusted gives all rights/)
      await shops.type('site grant --all --role viewer --site office')
      t.regex(await joins('before', before), /limited, viewer of office, .*network lan/)
      t.regex(await joins('friend', await shops.token('--site friend --trusted')), /friend +trusted/)
      await shops.type('site grant --all --site office --undo')
      t.regex(
        await joins('after', await shops.token('--site after --limited')),
        /after +limited, network lan/,
      )
      await shops.type('site limit --new --yes')
      t.regex(await joins('last', await shops.token('--site last')), /limited, .*network lan/)
    })
  },
)

test.serial('apply, diff and a dry run name the grants that sites lack', async (t) => {
  const shops = new Shops(t, 1)
  await shops.play(async () => {
    await shops.type('site limit shop --yes')
    const { box } = await shops.plugs('depot-1', await shops.token('--site depot --limited'))
    box.abilities = ABILITIES
    await shops.token('--site aalst --limited')
    await shops.terminals.sleep(20_000)
    const files = `network: lan
subnet: 10.77.0.0/16
---
fleet: till
sites: [office, shop, aalst]
vm: { memory: 64, disks: [{ image: base }], nics: [{ kind: network, network: lan }], protect: { replicas: [depot-1] } }
---
vm: scale
site: depot
memory: 64
start: false
disks: [{ size: 1MiB }]
nics: [{ kind: network, network: lan }]
`
    writeFileSync(join(shops.cwd, 'all.yaml'), files)
    const commands = [
      'site grant shop --network lan',
      'site grant shop --role operator --site depot',
      'site grant --new --network lan',
      'site grant --new --role operator --site depot',
      'site grant depot --network lan',
    ]
    const advised = (said: string): string[] =>
      [...new Set(said.match(/(?<=godwit )site grant [^;\n]+/g))].toSorted()
    for (const [line, exit] of [
      ['diff', 0],
      ['apply --dry-run', 7],
      ['apply --yes', 7],
    ] as const) {
      const said = await shops.type(`${line} -f all.yaml`, exit)
      t.deepEqual(advised(said), commands.toSorted(), said)
    }
    // Once the network exists, the site refuses the single VM, with the same advice.
    t.deepEqual(advised(await shops.type('diff -f all.yaml', 4)), ['site grant depot --network lan'])
    await shops.type('site grant depot --network lan')
    await shops.terminals.sleep(10_000)
    t.regex(await shops.type('diff -f all.yaml'), /shop lacks the network lan: godwit site grant shop/)
    for (const command of commands) await shops.type(command)
    t.deepEqual(advised(await shops.type('diff -f all.yaml')), [])
  })
})
