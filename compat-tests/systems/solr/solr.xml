<solr>
  <solrcloud>
    <str name="host">127.0.0.1</str>
    <int name="hostPort">${hostPort:}</int>
    <str name="hostContext">solr</str>
    <int name="zkClientTimeout">${zkClientTimeout}</int>
    <int name="leaderVoteWait">10000</int>
    <str name="zkCredentialsInjector">${zkCredentialsInjector}</str>
    <str name="zkACLProvider">${zkACLProvider}</str>
    <str name="zkCredentialsProvider">${zkCredentialsProvider}</str>
  </solrcloud>
</solr>
