// The type of a dashboard's JSON, composed of the types in @grafana/schema. `panels` checks each dashboard against it.
import type * as grafana from '@grafana/schema';
import type * as heatmap from 'panels/heatmap/panelcfg/x/types.gen';
import type * as stat from 'panels/stat/panelcfg/x/types.gen';
import type * as table from 'panels/table/panelcfg/x/types.gen';
import type * as timeseries from 'panels/timeseries/panelcfg/x/types.gen';

export type Dashboard = Json<
  Omit<grafana.Dashboard, 'panels' | 'annotations'> & { panels: AnyPanel[]; annotations?: { list: PrometheusAnnotation[] } }
>;

type AnyPanel =
  | grafana.RowPanel
  | Panel<'heatmap', heatmap.Options, heatmap.FieldConfig>
  | Panel<'stat', stat.Options, Record<never, never>>
  | Panel<'table', table.Options, table.FieldConfig>
  | Panel<'timeseries', timeseries.Options, timeseries.FieldConfig>;

/** A panel of one kind. It may leave out whole options, for which Grafana has defaults. */
type Panel<Kind, Options, Custom> = Omit<grafana.Panel, 'type' | 'targets' | 'options' | 'fieldConfig'> & {
  type: Kind;
  targets: PrometheusQuery[];
  options: Partial<Options>;
  fieldConfig: {
    defaults: Standard & { custom?: Partial<Custom> };
    overrides: Array<{ matcher: grafana.MatcherConfig; properties: Array<Property<Standard, ''> | Property<Custom, 'custom.'>> }>;
  };
};

type Standard = Omit<grafana.FieldConfig, 'custom'>;

/** An override of one of these fields. */
type Property<Fields, Prefix extends string> = {
  [Name in keyof Fields & string]: { id: `${Prefix}${Name}`; value: Fields[Name] };
}[keyof Fields & string];

/** The package has no type for the queries of Prometheus, so these are the fields that the dashboards use. */
interface PrometheusQuery extends grafana.DataQuery {
  expr: string;
  legendFormat?: string;
  format?: 'time_series' | 'table' | 'heatmap';
  instant?: boolean;
  range?: boolean;
  exemplar?: boolean;
}

interface PrometheusAnnotation extends grafana.AnnotationQuery {
  expr: string;
  step: string;
  titleFormat: string;
  textFormat: string;
  tagKeys: string;
}

/** A type as JSON has it, with strings in place of the members of enums. */
type Json<T> = unknown extends T ? T : T extends string ? `${T}` : T extends object ? { [Name in keyof T]: Json<T[Name]> } : T;
