export { type InspectableOptions, inspectable } from '../tools/console/peers/inspectable.ts'
export {
  type Dashboard,
  type DashboardAccess,
  type DashboardOptions,
  dashboard,
} from '../tools/console/server/dashboard.ts'
