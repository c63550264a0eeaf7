export { type AgentOptions, agent } from './agent/agent.ts'
export { type AutoscalerOptions, autoscaler } from './autoscaler/autoscaler.ts'
export { type CustomLoadOptions, cpuLoad, customLoad, type Load } from './autoscaler/loads.ts'
export { queueLoad } from './autoscaler/queue-load.ts'
export { type DuckdbOptions, duckdb } from './duckdb/duckdb.ts'
export type { DuckdbInstance } from './duckdb/duckdb-client.ts'
export type { Input } from './input/input.ts'
export { csv, jsonLines, parquet } from './input/input.ts'
export type { InputCounts } from './input/input-counts.ts'
export type {
  ColumnType,
  CsvOptions,
  InputOptions,
  JsonLinesOptions,
  ParquetOptions,
} from './input/options.ts'
export { type Clusters, kMeans } from './learning/k-means.ts'
export type { Learner } from './learning/learner.ts'
export { type GaussianClass, naiveBayes } from './learning/naive-bayes.ts'
export {
  type Coefficients,
  type LogisticRegressionOptions,
  linearRegression,
  logisticRegression,
} from './learning/regression.ts'
export type { Model, Training } from './learning/training.ts'
export { training } from './learning/training.ts'
export type { ModelData, TrainingOptions } from './learning/types.ts'
export { type MapReduceOptions, mapReduce, type Results } from './map-reduce/map-reduce.ts'
export { type CronCoordinator, cronCoordinator } from './schedule/cron-coordinator.ts'
export type { ScheduledRun, ScheduleOptions } from './schedule/schedule.ts'
export { schedule } from './schedule/schedule.ts'
export type { Schedule } from './schedule/types.ts'
export { type SparkEngine, type SparkOptions, spark } from './spark/spark.ts'
export type { SqlInput } from './sql/query-input.ts'
export type {
  SqlEngine,
  SqlParameter,
  SqlQueryOptions,
  SqlRow,
  SqlStatement,
  SqlValue,
} from './sql/sql-engine.ts'
export { type SqlJobOptions, type SqlJobStatement, type SqlResults, sqlJob } from './sql/sql-job.ts'
export { type SupervisorOptions, supervisor } from './supervisor/supervisor.ts'
export type { JobOptions, Jobs, JobWaiting } from './tasks/types.ts'
export {
  type Aggregation,
  type AggregationOptions,
  aggregation,
  type RejectedEvent,
  type WindowResult,
} from './windows/aggregation.ts'
export { type FoldOptions, fold } from './windows/summaries/fold.ts'
export { quantiles, top } from './windows/summaries/frequencies.ts'
export { distinct } from './windows/summaries/hyper-log-log.ts'
export type { Summary } from './windows/summaries/summary.ts'
export { average, count, max, min, sum } from './windows/summaries/totals.ts'
export { sessionWindow, sliding, tumbling, type Window } from './windows/window.ts'
export type { KedaOptions, KubernetesOptions } from './workload/kubernetes/options.ts'
export type { HealthCheck, Resources } from './workload/specification.ts'
export type { WorkloadStatus } from './workload/status.ts'
export { type Workload, type WorkloadOptions, workload } from './workload/workload.ts'
