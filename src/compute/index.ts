export { type CronCoordinator, cronCoordinator } from './schedule/cron-coordinator.ts'
export type { ScheduledRun, ScheduleOptions } from './schedule/schedule.ts'
export { schedule } from './schedule/schedule.ts'
