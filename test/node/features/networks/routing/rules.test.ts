/** Which claim counts, what names answer, and how pages are compared and stored. */
import test from 'ava'
import { Tasks } from '../../../../../node/base/tasks.ts'
import {
  type Card,
  knownOf,
  presentCards,
  type Silence,
} from '../../../../../node/features/networks/routing/cards.ts'
import { namesOf } from '../../../../../node/features/networks/routing/names.ts'
import {
  checksumsOf,
  difference,
  keyOf,
  type Pages,
} from '../../../../../node/features/networks/routing/pages.ts'
import { planOf } from '../../../../../node/features/networks/routing/plans.ts'
import { StoredCards } from '../../../../../node/features/networks/routing/stored-cards.ts'
import type { MeshNetwork } from '../../../../../node/state/networks.ts'
import { cardsAnswer, cardsAsk, cardsPage } from '../../../../../protocols/cards/messages.ts'
import { CARDS_OF_PAGE_MAX, NAME_LENGTH_MAX, TAGS_MAX } from '../../../../../protocols/limits.ts'
import { SimStore } from '../../../../../simulator/store.ts'
import { World } from '../../../../../simulator/world.ts'
import { golden } from '../../../../protocols/golden.ts'

const SHOP: MeshNetwork = {
  id: '0'.repeat(26),
  name: 'shop',
  subnet: '10.77.0.0/16',
  blockSize: 4,
  default: 'allow',
  rules: [],
  blocks: {},
  returned: {},
  generation: 0,
  reported: {},
}

/** Each site has one host of the same name. */
const card = (n: number, site: string, more: Partial<Card> = {}): Card => ({
  network: SHOP.id,
  address: `10.77.0.${n}`,
  serial: 1,
  vm: `aaaaaaaa-${String(n).padStart(26, '0')}`,
  epoch: [0, 1, 0, 1],
  name: 'web',
  mac: '52:54:00:00:00:01',
  tags: [],
  services: [],
  running: true,
  healthy: true,
  host: site,
  site,
  ...more,
})
const www = (n: number, site: string, healthy = true): Card => card(n, site, { services: ['www'], healthy })

const NAMES: [what: string, cards: Card[], name: string, answer: number[], silence?: Silence][] = [
  ['the only VM', [card(2, 'town')], 'web', [2]],
  ["the own site's VM", [card(2, 'town'), card(3, 'hill')], 'web', [3]],
  ['none of two at other sites', [card(2, 'town'), card(3, 'bay')], 'web', []],
  ['the VM of a site, also if it is off', [www(2, 'town', false), card(3, 'hill')], 'web.town', [2]],
  ['the later of two VMs at one site', [card(3, 'town'), card(2, 'town')], 'web', [3]],
  ["the own site's healthy VMs", [www(2, 'hill'), www(3, 'hill', false), www(4, 'town')], 'www', [2]],
  ['else those of all sites', [www(2, 'bay'), www(3, 'hill', false), www(4, 'town')], 'www', [2, 4]],
  ['the service at one site', [www(2, 'hill'), www(4, 'town')], 'www.town', [4]],
  ['the service before a VM of its name', [{ ...www(2, 'hill', false), name: 'www' }], 'www', []],
  ['the last VM, while its peer is down', [www(2, 'town')], 'www', [2], new Map([['town', 'unreachable']])],
  ['no VM of a lost host', [www(2, 'town')], 'web', [], new Map([['town', 'lost']])],
]
for (const [what, cards, name, answer, silence = new Map()] of NAMES)
  test(`${name}.internal answers with ${what}`, (t) => {
    t.deepEqual(
      namesOf(presentCards(cards, silence), 'hill')[`${name}.internal`] ?? [],
      answer.map((n) => `10.77.0.${n}`),
    )
  })

test('the higher serial has the address, then the higher epoch; none is outside the subnet', (t) => {
  const planAtHill = (...cards: Card[]): unknown => {
    const known = knownOf(
      SHOP,
      cards.map((each) => ({ ...each, claims: [each] })),
    )
    const plan = planOf(known, {
      self: 'hill',
      site: 'hill',
      silence: new Map(),
      stopped: new Set(),
      subnets: [],
    })
    return [
      Object.values(plan.routes),
      plan.cards.map(({ isLeaving }) => (isLeaving ? 'leaves' : 'stays')),
    ].flat()
  }
  const own = card(2, 'hill', { epoch: [0, 2, 0, 1] })
  t.deepEqual(planAtHill(own, card(2, 'town')), ['stays'])
  t.deepEqual(planAtHill(own, card(2, 'town', { epoch: [0, 3, 0, 1] })), ['town', 'leaves'])
  t.deepEqual(planAtHill(own, card(3, 'town', { address: own.address, serial: 2 })), ['town'])
  t.deepEqual(planAtHill(card(1, 'town'), card(3, 'town', { address: '10.78.0.3' })), [])
})

const {
  host: _host,
  site: _site,
  ...claim
} = card(2, 'hill', { rateMbit: 5, to: 't'.repeat(16), hasLeft: true })
golden('cards-page', cardsPage, {
  host: 'h'.repeat(16),
  number: 3,
  version: 7,
  site: 'hill',
  claims: [claim],
})
golden('cards-ask', cardsAsk, { checksums: checksumsOf(pagesOf(9, [])), after: '', isReturn: false })
golden('cards-answer', cardsAnswer, { pages: [Uint8Array.of(1)], next: 'h/3' })

function pagesOf(count: number, claims: Card[]): Pages {
  const all = Array.from({ length: count }, (_, number) => ({
    host: 'h'.repeat(52),
    number,
    version: 1,
    site: 'hill',
    claims,
  }))
  return new Map(all.map((page) => [keyOf(page), { ...page, frame: cardsPage.encode(page) }]))
}

test('the largest pages are fetched one answer after the other', (t) => {
  const name = 'n'.repeat(NAME_LENGTH_MAX)
  const tags = Array.from({ length: TAGS_MAX }, () => name)
  const pages = pagesOf(
    2,
    Array.from({ length: CARDS_OF_PAGE_MAX }, () =>
      card(2, 'hill', { name, tags, services: tags, to: 'h'.repeat(64) }),
    ),
  )
  const first = difference(pages, [0], '')
  const second = difference(pages, [0], first?.next ?? '')
  t.deepEqual(
    [first, second].map((answer) => answer?.pages.map((frame) => cardsPage.decode(frame).number)),
    [[0], [1]],
  )
  t.is(difference(pages, checksumsOf(pages, 7), ''), undefined)
})

test('the stored networks count until the log is as far as they are', (t) => {
  const world = new World(1)
  const tasks = new Tasks({
    nowMs: () => world.nowMs,
    wallMs: () => world.nowMs,
    after: world.after.bind(world),
  })
  const store = new SimStore(world, 'hill')
  new StoredCards(store, tasks).save({ generation: 0, index: 9 }, [SHOP], pagesOf(2, [card(2, 'hill')]))
  store.write([{ kind: 'put', key: 'cards/page/damaged', value: Uint8Array.of(1) }], true, () => {})
  world.run(2_000)
  const stored = new StoredCards(store.reopen(), tasks)
  t.is(stored.pages().size, 2)
  t.deepEqual(stored.networksAhead({ generation: 0, index: 8 }), [SHOP])
  t.is(stored.networksAhead({ generation: 1, index: 2 }), undefined)
})
