import { proxyActivities } from '@temporalio/workflow'

// Not local activities, whose results are stored only at the end of a workflow task.
const { step } = proxyActivities({ startToCloseTimeout: '1 minute' })

export async function transfer(input, steps) {
  for (let index = 0; index < steps; index += 1) await step(index, input)
}
