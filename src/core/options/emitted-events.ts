/**
 * The events that Holdfast emits to `node.on`. All others go only to observers.
 */
import type { Events } from '../ports/node.ts'

export const emittedEvents: Readonly<Record<keyof Events, true>> = {
  alertRaised: true,
  alertCleared: true,
  callerRefused: true,
  callerRefusedOften: true,
  failurePredicted: true,
  workloadQuarantined: true,
  jobFailed: true,
  leaseLost: true,
  messageDeadLettered: true,
  primaryChanged: true,
  serverDiverged: true,
  webhookGivenUp: true,
  transactionParked: true,
  workflowParked: true,
}
