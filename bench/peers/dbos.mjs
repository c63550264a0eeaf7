/** DBOS for `bench/transactions.mjs`: the given steps as one durable workflow, with its tables in this Postgres. */
import { DBOS } from '@dbos-inc/dbos-sdk'

export async function dbosWorkflow(systemDatabaseUrl, systemDatabasePoolSize, steps) {
  async function transfer(input) {
    for (const [index, step] of steps.entries())
      await DBOS.runStep(() => step(input), { name: `step-${index}` })
  }
  const run = DBOS.registerWorkflow(transfer, { name: 'transfer' })
  DBOS.setConfig({ name: 'bench', systemDatabaseUrl, systemDatabasePoolSize, logLevel: 'error' })
  await DBOS.launch()
  return { run, close: () => DBOS.shutdown() }
}
