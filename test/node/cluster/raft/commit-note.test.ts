/** What a log on disk is known to have agreed on: all that was acknowledged, and nothing that may have been replaced. */
import test from 'ava'
import { recoveredState } from '../../../../node/cluster/raft/open-log.ts'
import { GROUP, Groups, type Host, words } from './groups.ts'

const stateOn = (host: Host): readonly string[] | undefined =>
  recoveredState(host.store.on.reopen(), GROUP, words)?.words

test('the last acknowledged entries are known to be committed on every disk, though nothing was written since', (t) => {
  const groups = new Groups(1, 3)
  t.true(groups.until(() => groups.leader !== undefined))
  let answered = 0
  for (const word of ['one', 'two', 'three']) groups.hosts[0]?.propose(word, () => answered++)
  t.true(groups.until(() => answered === 3))
  groups.run(2_000)
  for (const host of groups.hosts) host.crash(false)
  for (const host of groups.hosts) t.is(stateOn(host)?.length, 3)
})

test('proposals of a leader that is cut off are not committed, and entries of a sole voter are', (t) => {
  for (const count of [3, 1]) {
    const groups = new Groups(2, count)
    t.true(groups.until(() => groups.leader !== undefined))
    const leader = groups.leader as Host
    leader.propose('agreed', () => {})
    t.true(groups.until(() => leader.words.length === 1))
    groups.run(1_000)
    groups.cut.add(leader.id)
    leader.propose('proposed', () => {})
    groups.run(100)
    leader.crash(false)
    t.deepEqual(stateOn(leader), count === 1 ? ['agreed', 'proposed'] : ['agreed'])
  }
})
