<?xml version="1.0" encoding="UTF-8"?>
<!-- How Tomcat serves one web application; see serve-war.sh. -->
<Server port="-1">
  <Service name="Catalina">
    <!-- A servo may have 256 threads, and Java itself needs some. Connections stay open for longer than a balancer keeps them. -->
    <Connector port="${pontoon.port}" maxThreads="150" keepAliveTimeout="120000" maxKeepAliveRequests="-1"/>
    <Engine name="Catalina" defaultHost="localhost">
      <!-- Only balancers connect to servos, and they say what the client used. -->
      <Valve className="org.apache.catalina.valves.RemoteIpValve" internalProxies=".*" protocolHeader="X-Forwarded-Proto"
             portHeader="X-Forwarded-Port"/>
      <Host name="localhost" appBase="webapps" autoDeploy="false" deployOnStartup="false">
        <Valve className="org.apache.catalina.valves.ErrorReportValve" showServerInfo="false" showReport="false"/>
        <Context path="" docBase="${pontoon.war}">
          <!-- Tomcat's own libraries have nothing for pages, and looking through them takes longer than all the rest. -->
          <JarScanner scanClassPath="false"/>
        </Context>
      </Host>
    </Engine>
  </Service>
</Server>
