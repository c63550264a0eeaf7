import { context } from './context.ts'
import { cost } from './cost.ts'
import { deadlines } from './deadlines.ts'
import { deploys } from './deploys.ts'
import { isolation } from './isolation.ts'
import { order } from './order.ts'
import { overload } from './overload.ts'
import { shutdown } from './shutdown.ts'
import { visibility } from './visibility.ts'

export const rules = [
  context,
  shutdown,
  deadlines,
  isolation,
  deploys,
  order,
  cost,
  visibility,
  overload,
]
export const waitingRules = [deadlines, visibility]
