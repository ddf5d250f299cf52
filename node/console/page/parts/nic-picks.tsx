/** Offers the networks that a new card can join. The field `nic` beside it takes the rarer options, such as a VLAN. */
import { textsOf } from '../../model/orders.ts'
import { SELDOM_MS, useRead } from '../state/reads.ts'
import { Pick } from './choices.tsx'
import type { FormProps } from './fields.tsx'

export function NicPicks({ onChange, values }: FormProps) {
  const { bridges = [], lan } = useRead('host.abilities', {}, SELDOM_MS).value?.abilities ?? {}
  const networks = useRead('network.list', {}, SELDOM_MS).value ?? []
  const options = [
    { nic: 'user', title: 'Behind its host', text: 'forwarded ports only' },
    ...(lan && !lan.lacks ? [{ nic: 'host=lan', title: 'On the LAN', text: 'of any wired host' }] : []),
    ...bridges.map((name) => ({
      nic: `bridge=${name}`,
      title: 'On a bridge',
      text: `bridge ${name}`,
    })),
    ...networks.map(({ name }) => ({
      nic: `network=${name}`,
      title: 'Across sites',
      text: `network ${name}`,
    })),
  ]
  const [chosen, ...keys] = textsOf(values['nic']).join().split(',')
  const choose = (kind: string): void => {
    const nic = [kind, ...keys.filter((key) => /^(mac|model)=/.test(key))].join()
    // A running guest can get a new card only if that card is behind its host.
    onChange({ ...values, nic, ...(values['now'] === true && { now: kind === 'user' }) })
  }
  return (
    <div class="picks" role="radiogroup" aria-label="Network">
      {options.map(({ nic, text, title }) => (
        <Pick key={nic} group="network" title={title} isChosen={nic === chosen} onChange={() => choose(nic)}>
          {text}
        </Pick>
      ))}
    </div>
  )
}
