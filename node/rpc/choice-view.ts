/** The schema of the explanation why a VM goes to one site and not to another. */
import { z } from 'zod'

export const choiceView = z.object({
  offers: z
    .array(
      z.object({
        site: z.string(),
        host: z.string(),
        score: z.number().describe('the sum of its parts, in points'),
        parts: z.object({ memory: z.number(), rules: z.number(), price: z.number(), cost: z.number() }),
        seconds: z.number().describe("for which the VM's data would fill the link"),
      }),
    )
    .describe('the chosen one first'),
  refusals: z.array(z.object({ site: z.string(), why: z.string() })),
})
export type ChoiceView = z.output<typeof choiceView>
