/**
 * Tells which requests the peers of the first release know. Those peers count an unknown method or option as a bad
 * frame, and disconnect a peer after 20 of them in a minute, so they are never sent an unknown request.
 * `first-release.json` has JSON schemas of the requests' parameters, without required keys;
 * test/upgrade/questions.test.ts makes it from that release.
 */
import { z } from 'zod'
import questions from './first-release.json' with { type: 'json' }

const known = new Map(Object.entries(questions as Record<string, Parameters<typeof z.fromJSONSchema>[0]>))
const schemas = new Map<string, z.ZodType>()

/** Whether a peer of the first release accepts the request. Pass `params` without the defaults filled in. */
export function firstReleaseTakes(method: string, params: unknown): boolean {
  const found = known.get(method)
  if (found === undefined) return false
  const schema = schemas.get(method) ?? z.fromJSONSchema(found)
  schemas.set(method, schema)
  return schema.safeParse(params).success
}
