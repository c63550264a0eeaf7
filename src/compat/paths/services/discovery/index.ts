export type { EndpointDiff } from '../../../../services/discovery/endpoint-list.ts'
export type { EmptyProtection, ViewState } from '../../../../services/discovery/service-view.ts'
export { type SubsetOptions, subset } from '../../../../services/discovery/subset.ts'
export {
  type Endpoint,
  type EndpointSource,
  fixedEndpoints,
} from '../../../../services/endpoint.ts'
export {
  type DiscoveryOptions,
  discovery,
  type Registration,
  type RegistrationOptions,
  registration,
  type ServiceView,
} from '../../../services/discovery.ts'
