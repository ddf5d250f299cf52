import test from 'ava'
import { judgeOffice, type OfficeFacts } from '../../../node/cli/doctor/office.ts'

const limited = { grants: [], networks: [] }
const CHAIN: OfficeFacts = {
  ownSite: 'office',
  sites: [
    { name: 'office', peers: 1 },
    { name: 'shop', peers: 1, limited },
  ],
  peers: [
    { site: 'office', addresses: ['/ip4/192.0.2.7/tcp/4710'] },
    { site: 'shop', addresses: ['/dns/shop.example.com/tcp/4710'] },
  ],
  recoveryKey: '',
}
const judged = (changes: Partial<OfficeFacts>): string[] =>
  judgeOffice({ ...CHAIN, ...changes }).map(({ next, state }) => `${state} ${next}`.trim())

test("an office is advised a key and a DNS name, and a shop's name does not count", (t) => {
  t.regex(judged({}).join('\n'), /^warning godwit recovery-key create .*\nwarning .*announce: \[\/dns\//)
})

test('an office that has both is in order', (t) => {
  const peers = [{ site: 'office', addresses: ['/dns4/office.example.com/tcp/4710'] }]
  t.deepEqual(judged({ peers, recoveryKey: 'SHA256:x' }), ['ok', 'ok'])
})

test('a shop and two trusted sites are advised no key', (t) => {
  t.deepEqual(judged({ ownSite: 'shop' }), ['skipped'])
  t.deepEqual(judged({ sites: CHAIN.sites.map(({ name }) => ({ name, peers: 1 })) }), ['skipped'])
})
