/** The guarantees of the guides on jobs and workflows that depend on the store, on every engine. */

import { engines } from '../../workflow/engines.mjs'
import { adminCases } from './admin-cases.ts'
import { beginCases } from './begin-cases.ts'
import { runOn } from './fixture.ts'
import { jobCases } from './job-cases.ts'
import { limitCases } from './limit-cases.ts'
import { messageCases } from './message-cases.ts'
import { rerunCases } from './rerun-cases.ts'
import { searchCases } from './search-cases.ts'
import { workflowCases } from './workflow-cases.ts'

for (const engine of Object.keys(engines))
  runOn(engine, {
    ...jobCases,
    ...limitCases,
    ...workflowCases,
    ...messageCases,
    ...beginCases,
    ...adminCases,
    ...rerunCases,
    ...searchCases,
  })
