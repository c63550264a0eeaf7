export type { ServiceContext, ServiceReady } from './service-process.ts'
export { serviceProcess } from './service-process.ts'
export type { DriverNames } from './up/driver-names.ts'
export type { Plan, ServicePlan } from './up/plan.ts'
