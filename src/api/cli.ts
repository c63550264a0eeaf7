export type { ServiceContext, ServiceReady } from '../tools/cli/service-process.ts'
export { serviceProcess } from '../tools/cli/service-process.ts'
export type { DriverNames } from '../tools/cli/up/driver-names.ts'
export type { Plan, ServicePlan } from '../tools/cli/up/plan.ts'
