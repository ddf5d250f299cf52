/** The schema of a cause (protocols/causes.ts) in an answer. It admits the codes of later versions, which become `unknown` on receipt. */
import { z } from 'zod'
import type { Cause } from '../../protocols/causes.ts'

export const causeView = z
  .looseObject({ code: z.string() })
  .describe('the reason as a code with parameters, for programs') as unknown as z.ZodType<Cause>
