/** Commands that read a rule, change it and write it back, typed at several peers at the same moment. */
import test from 'ava'
import { whyMisread } from '../../../node/vm/protection/protection.ts'
import { simulated } from '../../pairs/simulated.ts'

test('changes of a list or a rule all count', (t) =>
  simulated(async (stage) => {
    const atOnce = async (...lines: string[]): Promise<string> => {
      const ran = await Promise.all(
        lines.map((line, at) => stage.type({ peer: `harbour-${1 + (at % 3)}` }, line.split(' '))),
      )
      for (const { code, err } of ran) t.is(code, 0, err)
      await stage.linger()
      return ran.map(({ out }) => out).join('')
    }
    await atOnce('vm create till --image guest --no-start')
    await atOnce('site protect --every 3h', 'site protect --keep 9d --yes')
    await atOnce(
      'vm backup till --to /first --every 1d',
      'vm backup till --to /second --every 1d',
      'vm protect till --replica hill',
      'vm set till --add-disk 2MiB',
      'vm set till --add-disk 3MiB',
      'vm set till --tag shop',
    )
    const shown = await stage.ask<{ spec: object; protect: object }>('harbour-1', 'vm.show', { name: 'till' })
    const spec = JSON.stringify(shown.ok && [shown.value.spec, shown.value.protect])
    for (const part of [
      '"3h"',
      '"9d"',
      '/first',
      '/second',
      '["hill"]',
      '"sizeMiB":2',
      '"sizeMiB":3',
      '["shop"]',
    ])
      t.true(spec.includes(part), `${part} in ${spec}`)
    for (const line of [
      'site protect',
      'vm protect till',
      'vm backup till --to /first --every 1d',
      'backup prune /first',
    ])
      t.regex(
        (await stage.type({ peer: 'harbour-1' }, `${line} --keep 7d,4w,12m`.split(' '))).err,
        /write 12mo/,
      )
  }))

test('an age limit for replicas does not end a standby that another command has just added', (t) =>
  simulated(async (stage) => {
    const type = (peer: string, line: string) => stage.type({ peer }, line.split(' '))
    await type('harbour-1', 'vm create till --image guest --no-start')
    for (const [command, flags] of [
      ['vm protect till', ' --detach --yes'],
      ['site protect', ' --yes'],
    ]) {
      await Promise.all([
        type('harbour-1', `${command} --rpo 0${flags}`),
        type('harbour-2', `${command} --replica hill --rpo 45s${flags}`),
      ])
      const { item } = JSON.parse((await type('harbour-1', `${command} --json`)).out) as { item: object }
      t.like(item, { rpo: '0', remoteRpo: '45s', replicas: ['hill'] }, command)
    }
  }))

test('minutes after a longer duration are refused, unless the rule is stored already', (t) => {
  const rule = { backups: [{ keep: '7d,4w,12m' }] }
  t.regex(whyMisread(rule) ?? '', /12mo/)
  t.is(whyMisread(rule, rule), undefined)
  for (const keep of ['7d,4w,12mo', '30s,60m,7d', '6h,30m', '12m']) t.is(whyMisread({ keep }), undefined)
})
