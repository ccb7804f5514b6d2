<config>
  <luceneMatchVersion>LATEST</luceneMatchVersion>
  <schemaFactory class="ManagedIndexSchemaFactory"/>
  <updateHandler><updateLog/></updateHandler>
  <requestHandler name="/select" class="solr.SearchHandler"/>
</config>
