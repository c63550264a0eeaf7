export {
  HoldfastError,
  InvalidArgumentError,
  LimitExceededError,
  UnavailableError,
} from '../../../errors/application-errors.ts'
export {
  CancelledError,
  CapabilityMissingError,
  ClosedError,
  ConfigurationError,
  CorruptDataError,
  DeadlineExceededError,
  type ErrorOptions,
  FormatTooNewError,
  isHoldfastError,
  LeaseLostError,
  type Outcome,
  OutcomeUnknownError,
  outcomeOf,
  SchemaMismatchError,
} from '../../../errors.ts'
export { KeyReusedError, StoreBusyError } from '../../errors.ts'
