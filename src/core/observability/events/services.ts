/**
 * The events of RPC, discovery and rollouts.
 */
import { debug, error, info, recovery, type Section, warn } from './description.ts'

export const services: Section = {
  callFailed: warn(
    '{service}[.{procedure}]: call[ {id}] failed[ on attempt {attempt}[ of {attemptsMax}]][: {error}][; {next}]',
  ),
  gatewayRequestFailed: warn('{gateway}: a request[ to {route}] failed in the gateway[: {error}]'),
  gatewayUpstreamFailed: warn(
    '{gateway}: {method} {route} to {service}[ at {endpoint}] failed[: {error}][; {next}]',
  ),
  gatewayReloaded: info('{gateway}: now serves {routes} routes'),
  callsAbandoned: warn(
    '{service}: {calls} calls were not finished when the service stopped; their callers get an error',
  ),
  endpointsLost: warn(
    '{service}: its endpoints can no longer be followed[: {error}]; the next call retries',
  ),
  callerRefused: warn('{service}: {caller} is not allowed to call {procedure}[ ({reason})]'),
  callerRefusedOften: error(
    '{caller} was refused ten times within a minute, last at {service}/{procedure}; check that caller and the allow list',
  ),
  tlsHandshakeFailed: warn('the TLS handshake with {remote} failed[: {error}]'),
  rpcProtocolViolated: warn(
    '[{remote}: ]RPC protocol violation[: {error}]; the connection was closed',
  ),
  instanceRegistered: info('{service}: {instance} is registered'),
  processNameShared: warn(
    '{service}: another process has registered under the name {name} too, so this one is now listed as {instance}; give each replica its own process name',
  ),
  instanceDeregistered: info('{service}: {instance} is no longer registered'),
  endpointsChanged: debug('{service}: {count} endpoints'),
  endpointsProtected: warn(
    '{service}: too many instances expired at once; {held} endpoints are kept on the list for now',
  ),
  registryLost: warn(
    '{service}: the registry is unavailable[: {error}]; calls go to the endpoints last known',
  ),
  registryRegained: recovery('{service}: the registry is available again'),
  membersUnknown: warn(
    '{name}: the registry is unavailable[: {error}]; all members are suspect until it recovers',
  ),
  endpointEjected: warn(
    '{service}: {instance} failed {failures} calls in a row[: {error}]; it is ejected for {forMs}',
  ),
  slowEndpointEjected: warn('{service}: {instance} is {reason}; it is ejected for {forMs}'),
  upstreamCallRetried: warn(
    '{service}: a call to {endpoint} failed[: {error}]; another attempt follows',
  ),
  preferFailed: warn('{service}: prefer failed[: {error}]; that endpoint is not preferred'),
  healthCheckFailed: warn(
    '{service}: {instance} fails its health checks[: {error}]; it gets no calls',
  ),
  endpointReturned: recovery('{service}: {instance} gets calls again'),
  panicBegan: error('{service}: only {usable} of {listed} endpoints are usable; all get calls'),
  panicEnded: recovery('{service}: {usable} of {listed} endpoints are usable; only they get calls'),
  rolloutAdvanced: info('{service}: release {release} gets {percent} % of the users'),
  rolloutWaiting: warn('{service}: the rollout of {release} does not advance: {reason}'),
  rolloutCommitted: info('{service}: release {release} is committed and serves all users'),
  rolloutRolledBack: warn('{service}: the rollout[ of {release}] was rolled back[: {reason}]'),
  splitUnknown: warn(
    '{service}: the traffic split cannot be read[: {error}]; the last known split stays in use',
  ),
  endpointInvalid: warn('{service}: an entry that from has listed is left out[: {error}]'),
  endpointListEmpty: warn('{service}: from lists no endpoints, so calls fail'),
  endpointListingFailed: warn(
    '{service}: from failed to list the endpoints[: {error}]; calls go to the endpoints last known',
  ),
  nameHasNoRecords: warn(
    '{service}: DNS has no records for {name}, so there are no endpoints; the name must be fully qualified, because search domains are not tried',
  ),
  nameUnresolved: warn(
    '{service}: the DNS lookup of {name} failed[: {error}]; calls go to the endpoints last known',
  ),
  entryUnreadable: warn('{service}: an entry of the registry cannot be read; it is left out'),
  resurrectionRefused: info(
    '{service}: ignored a stale registry entry of an instance that has deregistered',
  ),
  lastKnownGoodNotSaved: warn(
    '{service}: the list of endpoints could not be saved[ to {path}][: {error}]; a restart without registry starts empty',
  ),
  lastKnownGoodUnusable: warn(
    '{service}: the saved list of endpoints[ in {path}] cannot be used[: {error}]; waiting for the registry',
  ),
}
