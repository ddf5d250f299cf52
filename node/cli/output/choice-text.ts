/** Says why a site was chosen for a VM. */
import { span } from '../../../protocols/wording/amounts.ts'
import type { ChoiceView } from '../../rpc/choice-view.ts'
import type { Session } from '../session.ts'
import { many } from '../../base/phrases.ts'

export function tellChoice(session: Session, choice: ChoiceView | undefined): void {
  for (const [at, { host, parts, score, seconds, site }] of choice?.offers.entries() ?? []) {
    const named = Object.entries({
      'free memory': parts.memory,
      rules: parts.rules,
      price: parts.price,
      transfer: parts.cost,
    })
    const sum = named.flatMap(([name, points], index) =>
      index > 0 && Math.round(points) === 0 ? [] : [`${name} ${Math.round(points)}`],
    )
    const link = seconds < 1 ? '' : `; its data fills the link for about ${span(1_000 * seconds)}`
    session.note(
      `${at === 0 ? 'chose' : '  not'} ${site}/${host}: ${many(Math.round(score), 'point')} (${sum.join(', ')})${link}`,
    )
  }
  for (const [why, same] of Map.groupBy(choice?.refusals ?? [], (each) => each.why))
    session.note(`  not ${same.map(({ site }) => site).join(', ')}: ${why}`)
}
