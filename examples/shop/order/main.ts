/**
 * One instance of the order service as a process.
 */

import { serviceProcess } from 'holdfast/cli'
import { onThisMachine } from '../shared/process-environment.ts'
import { serveIncidents } from './incidents.ts'
import { startOrder } from './start.ts'

await serviceProcess(async (context) => {
  const customers = process.env.SHOP_CUSTOMERS
  const wholesale = customers === undefined ? undefined : await import('../wholesale/start.ts')
  const ledger = customers === 'on' ? await wholesale?.openLedger(context) : undefined
  await startOrder(await onThisMachine(context), (node, parts, served) => {
    serveIncidents(node, parts, served)
    wholesale?.addWholesale(node, ledger)
  })
  return {}
})
