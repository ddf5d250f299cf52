/** `vm create --template`: the spec of one VM from a fleet's document. The VM does not belong to the fleet. */
import { valueAt } from '../../base/config/yaml.ts'
import { sealedSpec } from '../../features/fleets/rules/render.ts'
import { columnKey } from '../../features/fleets/rules/template.ts'
import type { NewSpec } from '../../vm/spec/spec.ts'
import { usage } from '../failures.ts'
import { secretSealer } from '../credentials/secrets.ts'
import type { Session } from '../session.ts'
import { readDocuments } from './documents.ts'
import { columnsOf, headOf, render, rowsOf } from './fleet-document.ts'

/**
 * Renders the spec of one VM from the fleet's document in `file`, and seals its secrets.
 * @param complete Adds the values of flags to the spec, before the secrets are sealed.
 */
export async function fromTemplate(
  session: Session,
  file: string,
  complete: (spec: NewSpec) => Promise<object>,
): Promise<NewSpec> {
  const fleets = (await readDocuments(session.io, [file])).filter(
    ({ value }) => valueAt(value, ['fleet']) !== undefined,
  )
  const source =
    (fleets.length === 1 ? fleets[0] : undefined) ??
    usage(`${file} describes ${fleets.length} fleets, and --template needs one`)
  const { fleet, project } = headOf(source)
  const site = await siteOf(session)
  const columns = columnsOf(source)
  const given = new Map(
    session.list('param').map((text) => {
      const [, column = '', value = ''] =
        /^([^=]+)=(.*)$/s.exec(text) ?? usage(`--param ${text}: write COLUMN=VALUE`)
      return columns.has(columnKey(column))
        ? [columnKey(column), value]
        : usage(`--param ${column}: the template uses ${[...columns].join(', ')}`)
    }),
  )
  const name = given.get('name') ?? site
  const rows = valueAt(source.value, ['sites']) === undefined ? [] : rowsOf(source, session.io)
  const row = rows.find(({ cells }) => cells['name'] === name)
  const { secrets, spec } = render(source, {
    cells: {
      ...Object.fromEntries([...columns].map((column) => [column, ''])),
      ...row?.cells,
      ...Object.fromEntries(given),
      name,
    },
    refuse: (column, why) =>
      row?.cells[column] && !given.has(column)
        ? row.refuse(column, why)
        : usage(`${column}: ${why}`, `add --param ${column}=VALUE`),
  })
  const whole = (await complete({ ...spec, name: session.words['name'] ?? fleet })) as NewSpec
  return sealedSpec(
    whole,
    await secretSealer(session)({
      site,
      project,
      secrets,
      folder: source.folder,
      userData: whole.cloudInit?.userData ?? '',
    }),
  )
}

async function siteOf(session: Session): Promise<string> {
  const site = session.text('site')
  const name = session.text('host')
  if (site === 'auto') usage('a template has values for each site: name one with --site')
  return (
    site ?? (name === undefined ? await session.get('status') : await session.get('peer.show', { name })).site
  )
}
