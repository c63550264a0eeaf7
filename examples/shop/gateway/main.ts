/**
 * One instance of the gateway as a process, with HTTP as its door.
 */

import { createHash } from 'node:crypto'
import { serviceProcess } from 'holdfast/cli'
import { traced } from 'holdfast/hono'
import { machineChecks } from '../audit/machine-checks.ts'
import { onThisMachine } from '../shared/process-environment.ts'
import { addBackOffice } from './back-office.ts'
import { httpServer, shopApp } from './http.ts'
import { releases } from './releases.ts'
import { routes } from './routes.ts'
import { openGateway } from './start.ts'
import { stockFile } from './stock-database.ts'
import { addVisits } from './visits.ts'

const hash = (text: string): string => createHash('sha256').update(text).digest('hex')

await serviceProcess(async (context) => {
  const here = await onThisMachine(context)
  const { node, api } = await openGateway({
    ...here,
    drivers: { ...here.drivers, database: here.tablesDriver ?? stockFile(here.dataFolder) },
    hash,
    moreChecks: machineChecks(here.dataFolder),
  })
  const canary = releases(node, here.dataFolder)
  const app = shopApp()
  if (here.tracers?.length) app.use(traced(node))
  addBackOffice(app, node, canary, here.dataFolder)
  const server = await httpServer(addVisits(routes(api, app), node))
  context.onStop(server.close)
  const hasCustomers = process.env.SHOP_CUSTOMERS === 'on'
  const startDemo = hasCustomers && (await import('./demo.ts')).addDemo(node, server.address)
  await node.start()
  if (startDemo) context.onStop(await startDemo())
  return { httpAddress: server.address }
})
