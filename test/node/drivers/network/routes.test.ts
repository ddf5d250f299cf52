/** The routes of a card through a move, and what a host or a plan is refused for. test/drills/networks/routers.test.ts has the kernel's view. */
import test from 'ava'
import { routeChanges, type Routes, routesOf } from '../../../../node/drivers/network/render/batches.ts'
import { whyMalformed } from '../../../../node/drivers/network/render/plan-check.ts'
import { freeLink, tapOf, wiringOf } from '../../../../node/drivers/network/render/wiring.ts'
import type { RouterPlan } from '../../../../node/drivers/network/router.ts'
import { steered } from '../../../../node/drivers/network/steering.ts'
import { whyNoNetwork } from '../../../../node/placement/needs.ts'
import { cardOf, planOf } from './router-lab.ts'

const WEB = '10.77.0.2'
const wiring = wiringOf('quay', '1', '169.254.64.0')
const tap = tapOf(wiring, 'web')
const local = planOf({ cards: [cardOf('web', WEB)] })
const routes = (plan: RouterPlan): Routes => routesOf(plan, wiring, new Set(['vx', tap]), () => '240.0.0.9')

test('a guest that leaves or arrives has a route at every moment', (t) => {
  const arriving = { ...local, routes: { [WEB]: 'mast' } }
  t.deepEqual(routeChanges(routes(local), routes(local)), [])
  t.deepEqual(routeChanges(routes(local), routes(steered(local, WEB, 'mast'))), [
    `route replace ${WEB} table main proto 103 via 240.0.0.9 dev vx onlink`,
  ])
  t.deepEqual(routeChanges(routes(arriving), routes(steered(arriving, WEB, undefined))), [
    `route replace ${WEB} table main proto 103 dev ${tap}`,
    `route delete ${WEB} table 100`,
  ])
})

test('a router takes addresses that its host does not have', (t) => {
  const taken: string[] = []
  for (let count = 0; count < 5; count++) taken.push(freeLink('quay', '1', taken))
  t.is(new Set(taken).size, 5)
})

test('no text of a plan can begin another line or leave its folder', (t) => {
  const bad = `${WEB}\nmore`
  t.is(whyMalformed(local), undefined)
  for (const part of [
    { id: '..' },
    { subnet: bad },
    { routes: { [bad]: 'mast' } },
    { tags: { web: [bad] } },
    { names: { [bad]: [] } },
    { cards: [cardOf(bad, WEB)] },
  ])
    t.regex(whyMalformed(planOf(part)) ?? '', /malformed/)
})

test('a host needs root, the programs, and another LAN', (t) => {
  const why = (lacks: string[], lan = '192.168.2.10/24'): string =>
    whyNoNetwork(local, { lacks, lans: [lan] }) ?? ''
  t.is(why([]), '')
  t.regex(why(['root']), /rights of root/)
  t.regex(why(['nftables']), /apt-get install nftables/)
  t.regex(why([], '10.1.2.3/8'), /10\.1\.2\.3\/8, which overlaps network shop/)
})
